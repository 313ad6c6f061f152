//! Clients that run full scans repeatedly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, ScanOptions};

use crate::wait::eventually;

/// Allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Background scans that run until [`stop`](Scanners::stop) or drop.
pub struct Scanners {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    keys: usize,
    stop: AtomicBool,
    scanned: AtomicUsize,
}

impl Scanners {
    /// Writes `keys` keys with this value, and returns them in order.
    ///
    /// # Panics
    /// If one cannot be written.
    pub fn fill(client: &Client, keys: usize, value: &Bytes) -> Vec<Bytes> {
        let keys: Vec<_> = (0..keys).map(|number| Bytes::from(format!("{number:08}"))).collect();
        // About a mebibyte at a time.
        for chunk in keys.chunks((1 << 20) / (value.len() + 100) + 1) {
            let pairs = chunk.iter().map(|key| (key.clone(), value.clone())).collect();
            let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
            let done = client.put_many(pairs, options).wait().unwrap();
            assert!(done.iter().all(Result::is_ok), "{done:?}");
        }
        keys
    }

    /// Runs repeated full scans on each client; each must find at least `keys` keys. Waits until one scan's worth
    /// of keys per client has been read.
    ///
    /// # Panics
    /// If that takes too long.
    pub fn start(clients: Vec<Client>, keys: usize) -> Scanners {
        let shared = Shared { keys, stop: AtomicBool::new(false), scanned: AtomicUsize::new(0) };
        let shared = Arc::new(shared);
        let enough = clients.len() * keys;
        let threads = clients.into_iter().map(|client| {
            let shared = shared.clone();
            thread::spawn(move || {
                while !shared.stop.load(Ordering::Relaxed) {
                    shared.scan(&client)
                }
            })
        });
        let scanners = Scanners { threads: threads.collect(), shared };
        eventually(TIMEOUT, "all to scan", || match scanners.scanned() {
            found if found >= enough => Ok(()),
            found if scanners.threads.iter().any(JoinHandle::is_finished) => {
                panic!("a scan has failed after {found} of {enough} keys")
            }
            found => Err(found),
        });
        scanners
    }

    /// How many keys have been read so far.
    pub fn scanned(&self) -> usize {
        self.shared.scanned.load(Ordering::Relaxed)
    }

    /// Stops the scans and returns the number of keys read.
    ///
    /// # Panics
    /// If one has failed.
    pub fn stop(mut self) -> usize {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().expect("no scan fails");
        }
        self.scanned()
    }
}

impl Drop for Scanners {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn scan(&self, client: &Client) {
        let options = ScanOptions { timeout: Some(TIMEOUT), ..ScanOptions::default() };
        let scan = client.scan(options).unwrap();
        let mut found = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let pairs = scan.next().wait().unwrap();
            found += pairs.len();
            self.scanned.fetch_add(pairs.len(), Ordering::Relaxed);
            if pairs.is_empty() {
                assert!(found >= self.keys, "{found} of {}", self.keys);
                break;
            }
        }
    }
}
