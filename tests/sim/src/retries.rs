//! A workload that checks that a write applies once, even if it is retried for many seconds.
//!
//! Each key has one writer, whose puts are conditional on the last revision. A conflict can only be with the put itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{Bytes, CallOptions, Client, Revision};

use crate::clients::{connect, with_timeout};
use crate::nodes::{PLAIN_PARTITION, partition};
use crate::scaling::pause_and_continue;

const PAUSE: Duration = Duration::from_millis(90);
/// Longer than a fault lasts.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The running writer.
pub struct Retries {
    stopped: Arc<AtomicBool>,
    writer: JoinHandle<Result<u64, String>>,
}

impl Retries {
    pub fn start(endpoints: &[String]) -> Retries {
        let stopped = Arc::new(AtomicBool::new(false));
        let endpoints = endpoints.join(",");
        let stop = stopped.clone();
        Retries { stopped, writer: thread::spawn(move || write(&connect(&endpoints), &stop)) }
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// The number of acknowledged writes.
    pub fn join(self) -> Result<u64, String> {
        self.stop();
        self.writer.join().unwrap()
    }
}

fn write(client: &Client, stopped: &AtomicBool) -> Result<u64, String> {
    let mut names = (0u64..).map(|nth| Bytes::from(format!("retried {nth}")));
    let mut unused = |root| (names.find(|key| partition(key) == root).unwrap(), 0);
    let mut keys: Vec<(Bytes, Revision)> = (0..PLAIN_PARTITION).map(&mut unused).collect();
    let mut acknowledged = 0;
    while pause_and_continue(stopped, PAUSE) {
        let puts = Vec::from_iter(keys.iter().map(|(key, revision)| {
            let options = CallOptions { if_revision: Some(*revision), ..with_timeout(TIMEOUT) };
            client.put(key.clone(), Bytes::new(), options)
        }));
        for (root, put) in puts.into_iter().enumerate() {
            match put.wait() {
                Ok(revision) => {
                    keys[root].1 = revision;
                    acknowledged += 1;
                }
                // It may still apply, so the key's revision is unknown.
                Err(error) if is_expected(&error) => keys[root] = unused(root),
                Err(error) => return Err(format!("the only writer of a key failed: {error}")),
            }
        }
    }
    Ok(acknowledged)
}
