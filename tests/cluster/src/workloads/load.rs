//! Writers that record their acknowledged writes.

use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kvcore::api::{Bytes, CallOptions, Client, Error, Kind};
use parking_lot::{Condvar, Mutex};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::reader::Reader;
use crate::wait::eventually;

/// The backoff after a failed write.
const PAUSE: Duration = Duration::from_millis(20);
/// Concurrent reads during verification.
const READ_BATCH: usize = 64;

/// The parameters of a write load.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Threads that write, each one write at a time.
    pub writers: usize,
    /// The key prefix, unique among the loads on a cluster.
    pub prefix: String,
    /// Bytes of each value.
    pub value_bytes: usize,
    /// The total number of writes, or `None` for no limit.
    pub count: Option<u64>,
    /// A file to which each acknowledged key is appended immediately, one per line.
    pub record: Option<PathBuf>,
}

impl Plan {
    /// Four writers of small values, until they are stopped.
    pub fn endless(prefix: &str) -> Plan {
        Plan { writers: 4, prefix: prefix.into(), value_bytes: 64, count: None, record: None }
    }
}

/// A write that failed.
#[derive(Clone, Debug)]
pub struct Failed {
    /// Its key.
    pub key: String,
    /// The kind of the error.
    pub kind: Kind,
    /// The error message.
    pub message: String,
}

/// The outcome of every write.
#[derive(Clone, Debug, Default)]
pub struct WriteLog {
    /// Bytes of each value.
    pub value_bytes: usize,
    /// Acknowledged keys, which must be present.
    pub acknowledged: Vec<String>,
    /// Failed writes, which may be present only if the error kind allows it.
    pub failed: Vec<Failed>,
}

/// Writer threads that write each key once, until [`stop`](Load::stop) or drop.
pub struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

struct Shared {
    plan: Plan,
    client: Client,
    progress: Mutex<Progress>,
    stopping: Condvar,
}

struct Progress {
    next: u64,
    stop: bool,
    write_log: WriteLog,
    record: Option<File>,
}

impl Load {
    /// Starts the writers.
    ///
    /// # Panics
    /// If the record cannot be created.
    pub fn start(client: Client, plan: Plan) -> Load {
        let write_log = WriteLog { value_bytes: plan.value_bytes, ..WriteLog::default() };
        let mut record = plan.record.as_ref().map(|path| File::create(path).unwrap());
        if let Some(record) = &mut record {
            writeln!(record, "{}", plan.value_bytes).unwrap();
        }
        let progress = Mutex::new(Progress { next: 0, stop: false, write_log, record });
        let shared = Arc::new(Shared { plan, client, progress, stopping: Condvar::new() });
        let writers = (0..shared.plan.writers).map(|_| {
            let shared = shared.clone();
            thread::spawn(move || shared.write())
        });
        Load { writers: writers.collect(), shared }
    }

    /// How many writes are acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.shared.progress.lock().write_log.acknowledged.len()
    }

    /// Waits for `more` additional acknowledged writes.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn wait_for_more(&self, more: usize, timeout: Duration) {
        let enough = self.acknowledged() + more;
        eventually(timeout, &format!("{enough} acknowledged writes"), || {
            let progress = self.shared.progress.lock();
            let write_log = &progress.write_log;
            if write_log.acknowledged.len() >= enough {
                return Ok(());
            }
            let acknowledged = write_log.acknowledged.len();
            let last = write_log.failed.last();
            Err(format!("{acknowledged}, and the last failed one: {last:?}"))
        });
    }

    /// Stops the writers after their current writes, and returns all outcomes.
    ///
    /// # Panics
    /// If a writer panicked.
    pub fn stop(mut self) -> WriteLog {
        self.shared.stop();
        self.join()
    }

    /// Waits until a load with a `count` has finished.
    ///
    /// # Panics
    /// If a writer panicked.
    pub fn join(&mut self) -> WriteLog {
        for writer in self.writers.drain(..) {
            writer.join().expect("a writer panicked");
        }
        self.shared.progress.lock().write_log.clone()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop();
        for writer in self.writers.drain(..) {
            drop(writer.join());
        }
    }
}

impl Shared {
    fn stop(&self) {
        self.progress.lock().stop = true;
        self.stopping.notify_all();
    }

    fn write(&self) {
        while let Some(key) = self.next_key() {
            let value = value_of(&key, self.plan.value_bytes);
            let put = self.client.put(key.clone().into(), value, CallOptions::default());
            let outcome = put.wait();
            self.record(key, outcome.map(|_| ()));
        }
    }

    fn next_key(&self) -> Option<String> {
        let mut progress = self.progress.lock();
        if progress.stop || self.plan.count.is_some_and(|count| progress.next >= count) {
            return None;
        }
        let nth = progress.next;
        progress.next += 1;
        Some(format!("{}/{nth:08}", self.plan.prefix))
    }

    fn record(&self, key: String, outcome: Result<(), Error>) {
        let mut progress = self.progress.lock();
        let Err(error) = outcome else {
            if let Some(record) = &mut progress.record {
                writeln!(record, "{key}").unwrap();
            }
            progress.write_log.acknowledged.push(key);
            return;
        };
        let failed = Failed { key, kind: error.kind(), message: error.to_string() };
        progress.write_log.failed.push(failed);
        let until = Instant::now() + PAUSE;
        while !progress.stop && !self.stopping.wait_until(&mut progress, until).timed_out() {}
    }
}

impl WriteLog {
    /// Reads the file that a load recorded.
    ///
    /// # Errors
    /// If the file is unreadable or malformed.
    pub fn read(path: &Path) -> Result<WriteLog, String> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
        let mut lines = text.lines();
        let value_bytes = lines.next().and_then(|line| line.parse().ok());
        Ok(WriteLog {
            value_bytes: value_bytes.ok_or("the record does not begin with the value bytes")?,
            acknowledged: lines.map(str::to_owned).collect(),
            failed: Vec::new(),
        })
    }

    /// Checks that every acknowledged write is present, and every definitely failed write absent.
    ///
    /// # Errors
    /// The first few mismatched keys, or a read error.
    pub fn check(&self, reader: &impl Reader) -> Result<(), String> {
        let not_applied = self
            .failed
            .iter()
            .filter(|failed| !failed.kind.maybe_applied())
            .map(|failed| &failed.key);
        let wrong = [
            self.differing(reader, "lost or changed", self.acknowledged.iter(), true)?,
            self.differing(reader, "refused but present", not_applied, false)?,
        ];
        let wrong = wrong.concat();
        if wrong.is_empty() { Ok(()) } else { Err(wrong) }
    }

    fn differing<'a>(
        &self,
        reader: &impl Reader,
        what: &str,
        keys: impl Iterator<Item = &'a String>,
        present: bool,
    ) -> Result<String, String> {
        let keys: Vec<_> = keys.collect();
        let mut differing = Vec::new();
        for subset in keys.chunks(READ_BATCH) {
            let found =
                reader.read(subset.iter().map(|key| key.as_bytes().to_vec().into()).collect());
            for (key, found) in subset.iter().zip(found) {
                let found = found.map_err(|error| format!("{key}: {error:?}"))?;
                let expected = present.then(|| value_of(key, self.value_bytes));
                if found.map(|entry| entry.value) != expected {
                    differing.push(key.as_str());
                }
            }
        }
        let mut message = String::new();
        if !differing.is_empty() {
            let few = differing.iter().take(5).copied().collect::<Vec<_>>().join(", ");
            let count = differing.len();
            let all = keys.len();
            write!(message, "{count} of {all} writes are {what}: {few} ... ").unwrap();
        }
        Ok(message)
    }
}

/// The value for a key: the key itself, truncated or padded with incompressible bytes.
pub fn value_of(key: &str, bytes: usize) -> Bytes {
    let seed =
        key.bytes().fold(0_u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(byte.into()));
    let mut value = vec![0; bytes];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut value);
    value.iter_mut().zip(key.bytes()).for_each(|(slot, byte)| *slot = byte);
    value.into()
}
