//! Tests of in-memory nodes at their memory limit.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kvcore::api::{CallOptions, Client, Consistency, Kind};
use kvcore_types::config::NodeConfig;

use crate::cluster::{Cluster, eventually};

const LIMIT: usize = 16 << 20;
const VALUE: usize = 512 << 10;
/// Concurrent puts per node. In total, they exceed twice a node's limit.
const CONCURRENCY: usize = 24;

fn key(round: usize, number: usize) -> Bytes {
    Bytes::from(format!("{round} {number}"))
}

/// Puts concurrently at all nodes. Returns the possibly written keys, and whether all puts were rejected.
fn put_burst(clients: &[Client], round: usize) -> (BTreeSet<Bytes>, bool) {
    let value = Bytes::from(vec![7; VALUE]);
    let timeout = Some(Duration::from_secs(2));
    let options = || CallOptions { timeout, ..CallOptions::default() };
    let puts: Vec<_> = (0..CONCURRENCY * clients.len())
        .map(|number| {
            let client = &clients[number % clients.len()];
            (key(round, number), client.put(key(round, number), value.clone(), options()))
        })
        .collect();
    let mut put = BTreeSet::new();
    let mut refused = true;
    for (key, outcome) in puts {
        let kind = outcome.wait().err().map(|error| error.kind());
        refused &= kind == Some(Kind::Overloaded);
        if kind != Some(Kind::Overloaded) {
            assert!(matches!(kind, None | Some(Kind::Timeout | Kind::Unavailable)), "{kind:?}");
            put.insert(key);
        }
    }
    (put, refused)
}

#[test]
fn a_full_cluster_accepts_deletes_and_recovers() {
    let mut config = NodeConfig::default();
    config.storage.memory_limit = LIMIT as u64;
    let cluster = Cluster::start_with_config(&config, 3, 8, false);
    let clients: Vec<Client> = (0..3).map(|node| cluster.client(node)).collect();
    let read = |client: &Client, key: &Bytes, consistency| {
        let options = CallOptions { consistency, ..CallOptions::default() };
        client.get(key.clone(), options).wait().unwrap().map(|entry| (entry.revision, entry.value))
    };
    let mut put = BTreeSet::new();
    let full = (0..20).any(|round| {
        let (written, refused) = put_burst(&clients, round);
        put.extend(written);
        refused
    });
    assert!(full, "the limit was never reached");
    // Each of the three nodes admits up to its own limit for the partitions that it leads.
    put.retain(|key| read(&clients[0], key, Consistency::Linearizable).is_some());
    let held = put.len() * VALUE;
    assert!(held > LIMIT / 2 && held <= 3 * LIMIT, "{held} bytes are held");

    let converged = |keys: &BTreeSet<Bytes>| {
        keys.iter().all(|key| {
            let found: Vec<_> =
                clients.iter().map(|client| read(client, key, Consistency::Stale)).collect();
            found.iter().all(|one| *one == found[0])
        })
    };
    eventually("the replicas converge", || converged(&put));
    for key in &put {
        assert!(clients[1].delete(key.clone(), CallOptions::default()).wait().unwrap());
    }
    let value = Bytes::from(vec![8; VALUE]);
    let new_keys: BTreeSet<Bytes> = (0..8).map(|number| key(99, number)).collect();
    for key in &new_keys {
        clients[2].put(key.clone(), value.clone(), CallOptions::default()).wait().unwrap();
    }
    put.extend(new_keys);
    eventually("the replicas converge again", || converged(&put));
    drop(clients);
    cluster.close();
}
