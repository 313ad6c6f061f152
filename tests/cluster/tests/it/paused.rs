//! A leader that resumes after a pause serves no stale reads.

use std::time::Duration;

use cluster::{Cluster, TestEnv, connect, ensure, eventually};
use kvcore::api::{Bytes, CallOptions, Client, Consistency, Prefer};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: usize = 32;

fn key(number: usize) -> Bytes {
    Bytes::from(format!("key {number}"))
}

fn put_all(client: &Client, value: &'static str) {
    for number in 0..KEYS {
        let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
        client.put(key(number), Bytes::from(value), options).wait().unwrap();
    }
}

fn read_all(client: &Client, consistency: Consistency, prefer: Prefer) -> Vec<String> {
    let reads: Vec<_> = (0..KEYS)
        .map(|number| {
            let timeout = Some(TIMEOUT);
            let options = CallOptions { timeout, consistency, prefer, ..CallOptions::default() };
            client.get(key(number), options)
        })
        .collect();
    let value = |entry: kvcore::api::Entry| String::from_utf8(entry.value.to_vec()).unwrap();
    reads.into_iter().map(|read| read.wait().unwrap().map_or_else(String::new, value)).collect()
}

#[test]
fn a_resumed_leader_serves_no_stale_reads() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    // This client keeps the routes from before the pause.
    let reader = connect(&cluster.endpoints()).unwrap();
    let other = connect(&cluster.endpoints()).unwrap();
    put_all(&other, "before");
    let modes = [
        (Consistency::Lease, Prefer::Leader),
        (Consistency::Linearizable, Prefer::Leader),
        (Consistency::Linearizable, Prefer::Nearest),
    ];
    for round in 0..3 {
        assert!(read_all(&reader, Consistency::Lease, Prefer::Leader).iter().all(|v| v != "after"));
        cluster.nodes[round].pause();
        // These writes complete under new leaders.
        put_all(&other, "after");
        cluster.nodes[round].resume();
        for (consistency, prefer) in modes {
            for value in read_all(&reader, consistency, prefer) {
                assert_eq!(value, "after", "read {consistency:?} by {prefer:?} in round {round}");
            }
        }
        put_all(&other, "before");
        eventually(TIMEOUT, "all partitions to have leaders", || {
            let leaderless = cluster.nodes[round].status()?.leaderless;
            ensure(leaderless == 0, format!("{leaderless} without a leader"))
        });
        cluster.wait_settled();
    }
    assert!(cluster.nodes.iter_mut().all(|node| node.is_running()));
}
