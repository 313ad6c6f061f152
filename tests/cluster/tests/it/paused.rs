//! A leader that resumes after a pause serves no stale reads.

use std::time::Duration;

use cluster::{Cluster, Stage, connect, eventually};
use kvcore::api::{Bytes, CallOptions, Client, Consistency, Prefer};

const PATIENCE: Duration = Duration::from_secs(60);
const KEYS: usize = 32;

fn key(number: usize) -> Bytes {
    Bytes::from(format!("key {number}"))
}

fn put_all(client: &Client, value: &'static str) {
    for number in 0..KEYS {
        let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
        client.put(key(number), Bytes::from(value), options).wait().unwrap();
    }
}

/// What the client reads of every key.
fn read_all(client: &Client, consistency: Consistency, prefer: Prefer) -> Vec<String> {
    let reads: Vec<_> = (0..KEYS)
        .map(|number| {
            let timeout = Some(PATIENCE);
            let options = CallOptions { timeout, consistency, prefer, ..CallOptions::default() };
            client.get(key(number), options)
        })
        .collect();
    let value = |entry: kvcore::api::Entry| String::from_utf8(entry.value.to_vec()).unwrap();
    reads.into_iter().map(|read| read.wait().unwrap().map_or_else(String::new, value)).collect()
}

#[test]
fn a_leader_that_was_paused_gives_no_old_answers() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=16"]);
    // Who knows the leaders of before the pause, and asks them.
    let knowing = connect(&cluster.endpoints()).unwrap();
    let other = connect(&cluster.endpoints()).unwrap();
    put_all(&other, "before");
    let modes = [
        (Consistency::Lease, Prefer::Leader),
        (Consistency::Linearizable, Prefer::Leader),
        (Consistency::Linearizable, Prefer::Nearest),
    ];
    for round in 0..3 {
        assert!(
            read_all(&knowing, Consistency::Lease, Prefer::Leader).iter().all(|v| v != "after")
        );
        cluster.seats[round].pause();
        // Others lead by then what it led.
        put_all(&other, "after");
        cluster.seats[round].wake();
        for (consistency, prefer) in modes {
            for value in read_all(&knowing, consistency, prefer) {
                assert_eq!(value, "after", "read {consistency:?} by {prefer:?} in round {round}");
            }
        }
        put_all(&other, "before");
        eventually(PATIENCE, "all to be as before", || {
            cluster.seats[round].status().and_then(|status| match status.leaderless {
                0 => Ok(()),
                leaderless => Err(format!("{leaderless} without a leader")),
            })
        });
        cluster.wait_settled();
    }
    assert!(cluster.seats.iter_mut().all(|seat| seat.is_running()));
}
