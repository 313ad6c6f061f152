//! A mixed load: new keys, overwrites, deletes and reads, all of it checked.
//!
//! Each key has one sequential writer with its own session, so its writes are ordered. An unknown outcome is
//! resolved once the key's next write is acknowledged, because the session rejects late attempts. Reads cover
//! all writers' keys.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kvcore::api::{CallOptions, Client, ClientOptions, Error, Kind};
use parking_lot::{Condvar, Mutex};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::checks::history::{History, Verdict, written};
use crate::client::connect_with;
use crate::reader::Reader;
use crate::wait::eventually;

/// The backoff after a failed call.
const PAUSE: Duration = Duration::from_millis(20);
/// Concurrent reads during verification.
const READ_BATCH: usize = 64;
/// Further violations are only counted.
const MAX_VIOLATIONS: usize = 10;

/// The parameters of a mixed load.
#[derive(Clone, Debug)]
pub struct MixPlan {
    /// Threads that write and read, each one call at a time.
    pub writers: usize,
    /// Keys that each writer creates before it only overwrites and deletes.
    pub keys: usize,
    /// The key prefix, unique among the loads on a cluster.
    pub prefix: String,
    /// The random seed.
    pub seed: u64,
    /// The timeout of each call.
    pub timeout: Duration,
}

impl MixPlan {
    /// Six writers with 1000 keys each and a 5 s timeout.
    pub fn seeded(prefix: &str, seed: u64) -> MixPlan {
        let timeout = Duration::from_secs(5);
        MixPlan { writers: 6, keys: 1000, prefix: prefix.into(), seed, timeout }
    }
}

/// The statistics of a mixed load.
#[derive(Clone, Debug, Default)]
pub struct MixStats {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that may have been applied or not.
    pub unknown: u64,
    /// Writes that failed and were not applied.
    pub refused: u64,
    /// Reads that were answered, checks included.
    pub reads: u64,
    /// Failed calls by the kind of the error.
    pub errors: BTreeMap<String, u64>,
    /// Reads that missed an acknowledged write.
    pub lost: u64,
    /// Impossible results.
    pub wrong: u64,
    /// Descriptions of the first lost writes and wrong results.
    pub violations: Vec<String>,
    /// The longest time without an acknowledged write.
    pub longest_pause: Duration,
}

/// Writer threads that run until [`stop`](Mix::stop) or drop.
pub struct Mix {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

struct Shared {
    plan: MixPlan,
    /// Indexed by writer, then by key.
    histories: Vec<Mutex<Vec<History>>>,
    progress: Mutex<Progress>,
    stopping: Condvar,
}

struct Progress {
    stop: bool,
    stats: MixStats,
    last: Instant,
}

impl Mix {
    /// Starts the writers.
    ///
    /// # Panics
    /// If no endpoint answers.
    #[track_caller]
    pub fn start(endpoints: &str, plan: MixPlan) -> Mix {
        let connect_timeout = Duration::from_secs(30);
        let options =
            ClientOptions { timeout: plan.timeout, connect_timeout, ..ClientOptions::default() };
        let client = |_| connect_with(endpoints, options.clone()).unwrap();
        let clients: Vec<_> = (0..plan.writers).map(client).collect();
        let shared = Arc::new(Shared {
            histories: clients.iter().map(|_| Mutex::default()).collect(),
            plan,
            progress: Mutex::new(Progress {
                stop: false,
                stats: MixStats::default(),
                last: Instant::now(),
            }),
            stopping: Condvar::new(),
        });
        let writers = clients.into_iter().enumerate().map(|(nth, client)| {
            let shared = shared.clone();
            thread::spawn(move || Writer::new(&shared, nth, client).run())
        });
        Mix { writers: writers.collect(), shared }
    }

    /// The statistics so far.
    pub fn stats(&self) -> MixStats {
        let progress = self.shared.progress.lock();
        let mut stats = progress.stats.clone();
        stats.longest_pause = stats.longest_pause.max(progress.last.elapsed());
        stats
    }

    /// Waits for `more` additional acknowledged writes.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn wait_for_more(&self, more: u64, timeout: Duration) {
        let enough = self.stats().acknowledged + more;
        eventually(timeout, &format!("{enough} acknowledged writes"), || {
            let stats = self.stats();
            if stats.acknowledged >= enough { Ok(()) } else { Err(stats) }
        });
    }

    /// Verifies every key without stopping the writers. Returns the number of keys.
    ///
    /// # Errors
    /// The violations so far, or a read error.
    pub fn check(&self, reader: &impl Reader) -> Result<usize, String> {
        let mut checked = 0;
        for writer in 0..self.shared.histories.len() {
            let before = self.shared.histories[writer].lock().clone();
            for (subset, first) in before.chunks(READ_BATCH).zip((0..).step_by(READ_BATCH)) {
                self.shared.check(reader, writer, first, subset)?;
                checked += subset.len();
            }
        }
        self.shared.progress.lock().stats.verdict().map(|()| checked)
    }

    /// Stops the writers after their current calls, and returns the statistics.
    ///
    /// # Panics
    /// If a writer panicked.
    pub fn stop(&mut self) -> MixStats {
        self.shared.stop();
        for writer in self.writers.drain(..) {
            writer.join().expect("a writer panicked");
        }
        self.shared.progress.lock().stats.clone()
    }
}

impl Drop for Mix {
    fn drop(&mut self) {
        self.shared.stop();
        for writer in self.writers.drain(..) {
            drop(writer.join());
        }
    }
}

impl MixStats {
    /// Checks that no write was lost and no result was wrong.
    ///
    /// # Errors
    /// The violations.
    pub fn verdict(&self) -> Result<(), String> {
        if self.lost + self.wrong == 0 {
            return Ok(());
        }
        let violations = self.violations.join("\n  ");
        Err(format!("{} lost, {} wrong:\n  {violations}", self.lost, self.wrong))
    }

    fn record(&mut self, verdict: Verdict) {
        let violation = match verdict {
            Verdict::Valid => return,
            Verdict::Lost(violation) => {
                self.lost += 1;
                violation
            }
            Verdict::Wrong(violation) => {
                self.wrong += 1;
                violation
            }
        };
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(violation);
        }
    }
}

impl fmt::Display for MixStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "writes acknowledged    {}", self.acknowledged)?;
        writeln!(f, "writes unknown         {}", self.unknown)?;
        writeln!(f, "writes refused         {}", self.refused)?;
        writeln!(f, "reads                  {}", self.reads)?;
        writeln!(f, "errors                 {:?}", self.errors)?;
        writeln!(f, "lost                   {}", self.lost)?;
        writeln!(f, "wrong                  {}", self.wrong)?;
        let pause = self.longest_pause.as_secs_f64();
        write!(f, "longest pause          {pause:.2} s without an acknowledged write")
    }
}

impl Shared {
    fn stop(&self) {
        self.progress.lock().stop = true;
        self.stopping.notify_all();
    }

    fn stopped(&self) -> bool {
        self.progress.lock().stop
    }

    fn key(&self, writer: usize, nth: usize) -> String {
        format!("{}/{writer}/{nth:06}", self.plan.prefix)
    }

    fn history(&self, writer: usize, nth: usize) -> History {
        self.histories[writer].lock()[nth].clone()
    }

    /// Reads keys concurrently and verifies them. `before` holds their histories from before the reads.
    fn check(
        &self,
        reader: &impl Reader,
        writer: usize,
        first: usize,
        before: &[History],
    ) -> Result<(), String> {
        let keys: Vec<_> = (first..).take(before.len()).map(|nth| self.key(writer, nth)).collect();
        let found = reader.read(keys.iter().map(|key| key.clone().into()).collect());
        for (((nth, before), key), found) in (first..).zip(before).zip(&keys).zip(found) {
            let found = found.map_err(|error| format!("{key}: {error:?}"))?;
            self.record_read(before.check_read(&self.history(writer, nth), key, found.as_ref()));
        }
        Ok(())
    }

    fn record_read(&self, verdict: Verdict) {
        let mut progress = self.progress.lock();
        progress.stats.reads += 1;
        progress.stats.record(verdict);
    }

    fn failed(&self, error: &Error, count: impl FnOnce(&mut MixStats)) {
        let mut progress = self.progress.lock();
        *progress.stats.errors.entry(error.kind().to_string()).or_default() += 1;
        if !is_expected(error) {
            progress.stats.record(Verdict::Wrong(format!("unexpected error: {error}")));
        }
        count(&mut progress.stats);
        let until = Instant::now() + PAUSE;
        while !progress.stop && !self.stopping.wait_until(&mut progress, until).timed_out() {}
    }
}

/// Whether a client may see this error during node faults.
pub fn is_expected(error: &Error) -> bool {
    matches!(error.kind(), Kind::Timeout | Kind::Unavailable | Kind::Overloaded | Kind::StorageFull)
}

/// One thread of a load.
struct Writer<'a> {
    shared: &'a Shared,
    index: usize,
    client: Client,
    random: SmallRng,
}

impl Writer<'_> {
    fn new(shared: &Shared, index: usize, client: Client) -> Writer<'_> {
        let random = SmallRng::seed_from_u64(shared.plan.seed.wrapping_add(index as u64));
        Writer { shared, index, client, random }
    }

    fn run(mut self) {
        while !self.shared.stopped() {
            let keys = self.shared.histories[self.index].lock().len();
            let grow = keys < self.shared.plan.keys && self.random.random_bool(0.3);
            if keys == 0 || grow {
                self.shared.histories[self.index].lock().push(History::default());
                self.write(keys);
            } else if self.random.random_bool(0.3) {
                self.read();
            } else {
                let nth = self.random.random_range(0..keys);
                self.write(nth);
            }
        }
        self.client.close();
    }

    fn read(&mut self) {
        let writer = self.random.random_range(0..self.shared.histories.len());
        let keys = self.shared.histories[writer].lock().len();
        if keys == 0 {
            return;
        }
        let nth = self.random.random_range(0..keys);
        let key = self.shared.key(writer, nth);
        let before = self.shared.history(writer, nth);
        match self.client.get(key.clone().into(), CallOptions::default()).wait() {
            Ok(found) => {
                let after = self.shared.history(writer, nth);
                self.shared.record_read(before.check_read(&after, &key, found.as_ref()));
            }
            Err(error) => self.shared.failed(&error, |_| {}),
        }
    }

    fn write(&self, nth: usize) {
        let key = self.shared.key(self.index, nth);
        let (before, number) = {
            let history = &mut self.shared.histories[self.index].lock()[nth];
            let before = history.clone();
            history.started += 1;
            (before, history.started)
        };
        let options = CallOptions::default();
        let outcome = match written(&key, number) {
            Some(value) => {
                let put = self.client.put(key.clone().into(), value, options);
                put.wait().map(|revision| put_verdict(&before, &key, revision))
            }
            None => {
                let delete = self.client.delete(key.clone().into(), options);
                delete.wait().map(|existed| delete_verdict(&before, &key, existed))
            }
        };
        match outcome {
            Ok((revision, verdict)) => {
                let history = &mut self.shared.histories[self.index].lock()[nth];
                history.acknowledged = number;
                history.revision = revision;
                self.acknowledged(verdict);
            }
            Err(error) if error.kind().maybe_applied() => {
                self.shared.failed(&error, |stats| stats.unknown += 1);
            }
            Err(error) => {
                self.shared.histories[self.index].lock()[nth].refused.push(number);
                self.shared.failed(&error, |stats| stats.refused += 1);
            }
        }
    }

    fn acknowledged(&self, verdict: Verdict) {
        let mut progress = self.shared.progress.lock();
        progress.stats.acknowledged += 1;
        progress.stats.record(verdict);
        let pause = progress.last.elapsed();
        progress.stats.longest_pause = progress.stats.longest_pause.max(pause);
        progress.last = Instant::now();
    }
}

/// Revisions must increase.
fn put_verdict(before: &History, key: &str, revision: u64) -> (u64, Verdict) {
    let verdict = if revision > before.revision {
        Verdict::Valid
    } else {
        let earlier = before.revision;
        Verdict::Wrong(format!("{key} was given revision {revision} after {earlier}"))
    };
    (revision, verdict)
}

/// A delete must report correctly whether the key existed, unless an earlier write's outcome is unknown.
fn delete_verdict(before: &History, key: &str, existed: bool) -> (u64, Verdict) {
    let present = written(key, before.acknowledged).is_some();
    let verdict = if existed == present || !before.is_certain() {
        Verdict::Valid
    } else {
        let acknowledged = before.acknowledged;
        Verdict::Wrong(format!("deleting {key} after write {acknowledged}: existed={existed}"))
    };
    (before.revision, verdict)
}
