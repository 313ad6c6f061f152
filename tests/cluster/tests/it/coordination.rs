//! Killing or stopping a node ends no lease that is being renewed, and loses or repeats no watch event.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::{
    Cluster, TestEnv, TestNode, ensure, eventually, partition_keys, retrying_client, throughout,
};
use kvcore::api::{
    Bytes, CallOptions, Client, Expiry, Lease, LockOptions, PutOptions, Revision, Watch,
    WatchOptions,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const PARTITIONS: u16 = 4;
const TTL: Duration = Duration::from_secs(12);

/// Lease ids are random. This many make it unlikely that the failed node leads none of them.
const LEASES: usize = 24;

/// The changes of each key: the revision and value of a put, or `None` for a delete.
type History = BTreeMap<Bytes, Vec<Option<(Revision, Bytes)>>>;

fn options() -> CallOptions {
    CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() }
}

/// One thread per partition, each of which puts and deletes one key until it is stopped.
struct Writers {
    stop: Arc<AtomicBool>,
    written: Vec<Arc<AtomicUsize>>,
    threads: Vec<JoinHandle<History>>,
}

impl Writers {
    fn start(client: &Client) -> Writers {
        let mut writers =
            Writers { stop: Arc::default(), written: Vec::new(), threads: Vec::new() };
        for key in partition_keys(PARTITIONS).into_iter().map(Bytes::from) {
            let client = client.clone();
            let stop = writers.stop.clone();
            let written = Arc::<AtomicUsize>::default();
            writers.written.push(written.clone());
            writers.threads.push(thread::spawn(move || {
                let mut changes = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    if changes.len() % 5 == 4 {
                        assert!(client.delete(key.clone(), options()).wait().unwrap());
                        changes.push(None);
                    } else {
                        let value = Bytes::from(changes.len().to_string());
                        let revision =
                            client.put(key.clone(), value.clone(), options()).wait().unwrap();
                        changes.push(Some((revision, value)));
                    }
                    written.store(changes.len(), Ordering::Relaxed);
                }
                History::from([(key, changes)])
            }));
        }
        writers
    }

    fn wait_for_progress(&self) {
        for written in &self.written {
            let target = written.load(Ordering::Relaxed) + 20;
            eventually(TIMEOUT, "more writes", || {
                let count = written.load(Ordering::Relaxed);
                ensure(count >= target, count)
            });
        }
    }

    fn finish(&mut self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).flat_map(|thread| thread.join().unwrap()).collect()
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Collects events until each written key has had the value `end`.
fn collect(watch: Watch) -> JoinHandle<History> {
    thread::spawn(move || {
        let mut history = History::new();
        let mut ended = 0;
        while ended < PARTITIONS {
            let event = watch.recv_timeout(TIMEOUT).unwrap().expect("another event");
            if event.value.as_deref() == Some(b"end") {
                ended += 1;
            } else {
                let change = event.value.map(|value| (event.revision, value));
                history.entry(event.key).or_default().push(change);
            }
        }
        history
    })
}

fn lease_with_key(client: &Client, key: Bytes) -> Lease {
    let lease = client.lease(TTL, options()).wait().unwrap();
    client
        .put(
            key,
            "alive".into(),
            PutOptions {
                call: options(),
                expiry: Expiry::Lease(lease.id()),
                ..PutOptions::default()
            },
        )
        .wait()
        .unwrap();
    lease
}

fn survive(fail: fn(&mut TestNode), recover: fn(&mut TestNode)) {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &[&format!("--partitions={PARTITIONS}")]);
    cluster.wait_balanced(TIMEOUT);
    // Both clients first connect to the node that fails.
    let [client, watcher] = [(); 2].map(|()| retrying_client(&cluster.nodes[0].address));
    let leases: Vec<_> =
        (0..LEASES).map(|n| lease_with_key(&client, format!("leased/{n}").into())).collect();
    let lock = client.lock("job".into(), TTL, None, LockOptions::default()).wait().unwrap();
    // The watch covers all keys, so the end of a lease or of the lock would appear as an extra event.
    let events = collect(watcher.watch(WatchOptions::prefix(Bytes::new())).wait().unwrap());
    let renewed = || {
        let lost =
            leases.iter().filter(|lease| lease.is_lost()).count() + usize::from(lock.is_lost());
        ensure(lost == 0, format!("{lost} lost"))
    };

    let mut writers = Writers::start(&client);
    writers.wait_for_progress();
    assert!(!cluster.nodes[0].led_partitions().unwrap().is_empty(), "the node leads a partition");
    fail(&mut cluster.nodes[0]);
    writers.wait_for_progress();
    // Longer than the TTL, so that only renewals through the new leaders can keep the leases.
    throughout(TTL + Duration::from_secs(2), "the leases are renewed", renewed);
    recover(&mut cluster.nodes[0]);
    cluster.wait_settled();
    cluster.wait_balanced(TIMEOUT);
    writers.wait_for_progress();

    let written = writers.finish();
    for key in written.keys() {
        let fence = Some(lock.fence());
        client
            .put(
                key.clone(),
                "end".into(),
                PutOptions { call: options(), fence, ..PutOptions::default() },
            )
            .wait()
            .unwrap();
    }
    let received = events.join().unwrap();
    assert_eq!(received.keys().collect::<Vec<_>>(), written.keys().collect::<Vec<_>>());
    for (key, changes) in &written {
        for (nth, (event, change)) in received[key].iter().zip(changes).enumerate() {
            assert_eq!(event, change, "event {nth} of {key:?}");
        }
        assert_eq!(received[key].len(), changes.len(), "events of {key:?}");
    }
    renewed().unwrap();
    assert_eq!(client.count("leased/".into(), options()).wait().unwrap(), LEASES as u64);
}

#[test]
fn leases_and_watches_survive_a_killed_node() {
    survive(TestNode::kill, |node| drop(node.start()));
}

#[test]
fn leases_and_watches_survive_a_stopped_node() {
    survive(TestNode::pause, TestNode::resume);
}
