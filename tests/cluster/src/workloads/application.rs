//! A workload of transactions, watches, scans, batches, leases and locks that checks each answer.
//!
//! Each activity has a thread and a client with default timeouts. A failed call is recorded and the activity
//! continues. A wrong answer panics its thread, which [`Application::report`] propagates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{
    Bytes, CallOptions, Change, Client, ClientOptions, Error, Expiry, Kind, LockOptions,
    PutOptions, Result, ScanOptions, WatchOptions,
};
use kvcore_types::Token;
use parking_lot::Mutex;

use crate::client::{connect_with, retrying_client};
use crate::wait::eventually;

const ACCOUNTS: u64 = 16;
const BALANCE: i64 = 1000;
const COUNTERS: u64 = 16;
const SCANNED: u64 = 1500;
/// The pause between two rounds of an activity.
const PAUSE: Duration = Duration::from_millis(25);
const TTL: Duration = Duration::from_secs(60);

/// The activities' results so far.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Completed rounds of each activity.
    pub rounds: BTreeMap<&'static str, u64>,
    /// The failed calls, with their activity.
    pub failed: Vec<(&'static str, Arc<Error>)>,
}

/// The running activities. They end when this is dropped.
pub struct Application {
    report: Arc<Mutex<Report>>,
    stop: Arc<AtomicBool>,
    paused: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Application {
    /// Stores the initial data and starts the activities.
    ///
    /// # Panics
    /// If the cluster does not answer.
    pub fn start(endpoints: &str) -> Application {
        let client = retrying_client(endpoints);
        let batch_keys = batch_keys(client.scaling(defaults()).wait().unwrap().roots);
        for changes in [
            puts((0..ACCOUNTS).map(|n| key("account", n)), BALANCE.to_string()),
            puts((0..SCANNED).map(|n| key("scanned", n)), "x".repeat(1000)),
            puts(batch_keys.iter().cloned(), String::new()),
        ] {
            assert!(client.batch(changes, defaults()).wait().unwrap().iter().all(Result::is_ok));
        }
        client.close();
        let mut application = Application {
            report: Arc::default(),
            stop: Arc::default(),
            paused: Arc::default(),
            threads: Vec::new(),
        };
        application.spawn(endpoints, "transfers", transfer);
        application.spawn(endpoints, "audits", audit);
        application.spawn(endpoints, "scans", scan);
        application.spawn(endpoints, "expiry", expire);
        application.spawn(endpoints, "watches", watch());
        application.spawn(endpoints, "locks", lock());
        let written = batch_keys.clone();
        application.spawn(endpoints, "batches", move |client, round| {
            let changes = puts(written.iter().cloned(), round.to_string());
            client
                .batch(changes, defaults())
                .wait()?
                .into_iter()
                .try_for_each(|result| result.map(drop))
        });
        application.spawn(endpoints, "batch reads", move |client, _| {
            let found = client.get_many(batch_keys.clone(), defaults()).wait()?.into_iter();
            let values =
                found.map(|entry| Ok(entry?.unwrap().value)).collect::<Result<BTreeSet<_>>>()?;
            assert_eq!(values.len(), 1, "a batch is visible in part: {values:?}");
            Ok(())
        });
        application
    }

    pub(super) fn spawn(
        &mut self,
        endpoints: &str,
        name: &'static str,
        mut activity: impl FnMut(&Client, u64) -> Result<()> + Send + 'static,
    ) {
        let options = ClientOptions { connect_timeout: TTL, ..ClientOptions::default() };
        let client = connect_with(endpoints, options).unwrap();
        let report = self.report.clone();
        let stop = self.stop.clone();
        let paused = self.paused.clone();
        report.lock().rounds.insert(name, 0);
        self.threads.push(thread::spawn(move || {
            for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                match activity(&client, round) {
                    Ok(()) => *report.lock().rounds.entry(name).or_default() += 1,
                    Err(error) => report.lock().failed.push((name, error.into())),
                }
                thread::sleep(PAUSE);
                while paused.load(Ordering::Relaxed) && !stop.load(Ordering::Relaxed) {
                    thread::sleep(PAUSE);
                }
            }
            client.close();
        }));
    }

    /// Pauses the activities after their current rounds, or resumes them. Their clients and watches stay open.
    pub fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Relaxed);
    }

    /// The results so far.
    ///
    /// # Panics
    /// If an activity has seen a wrong answer.
    #[track_caller]
    pub fn report(&self) -> Report {
        assert!(
            !self.threads.iter().any(JoinHandle::is_finished),
            "an activity saw a wrong answer"
        );
        self.report.lock().clone()
    }

    /// Waits until each activity has completed two more rounds, one of which began after this call.
    ///
    /// # Panics
    /// If that takes longer than `timeout`, or as [`report`](Application::report).
    #[track_caller]
    pub fn wait_for_progress(&self, timeout: Duration) {
        let before = self.report().rounds;
        eventually(timeout, "every activity to make progress", || {
            let report = self.report();
            let behind = before.iter().find(|(name, rounds)| report.rounds[*name] < *rounds + 2);
            behind.map_or(Ok(()), |(name, _)| Err(format!("{name}; {:?}", report.failed.last())))
        });
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let panicked = self.threads.drain(..).filter_map(|thread| thread.join().err()).count();
        assert!(panicked == 0 || thread::panicking(), "an activity saw a wrong answer");
    }
}

fn defaults() -> CallOptions {
    CallOptions::default()
}

fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}/{number:04}").into()
}

fn puts(keys: impl Iterator<Item = Bytes>, value: String) -> Vec<Change> {
    let value = Bytes::from(value);
    keys.map(|key| Change::Put { key, value: value.clone() }).collect()
}

fn number(value: Option<Bytes>) -> i64 {
    std::str::from_utf8(&value.unwrap()).unwrap().parse().unwrap()
}

/// Keys of one root partition, which a batch changes together.
fn batch_keys(roots: u16) -> Vec<Bytes> {
    let keys = (0..).map(|n| key("together", n));
    keys.filter(|key| Token::of(key).partition(roots).0 == 0).take(8).collect()
}

fn transfer(client: &Client, round: u64) -> Result<()> {
    let accounts = [round, round + 1 + round / ACCOUNTS % (ACCOUNTS - 1)]
        .map(|n| key("account", n % ACCOUNTS));
    let change = |transaction: &kvcore::api::Transaction| {
        for (account, amount) in accounts.iter().zip([-7, 7]) {
            let balance = number(transaction.get(account.clone()).wait()?) + amount;
            transaction.put(account.clone(), balance.to_string().into(), Expiry::Never)?;
        }
        Ok(())
    };
    client.transact(change, defaults())
}

fn audit(client: &Client, _: u64) -> Result<()> {
    let accounts = Vec::from_iter((0..ACCOUNTS).map(|n| key("account", n)));
    let balances =
        client.transact(|transaction| transaction.get_many(accounts.clone()).wait(), defaults())?;
    assert_eq!(balances.into_iter().map(number).sum::<i64>(), BALANCE * ACCOUNTS as i64);
    thread::sleep(8 * PAUSE);
    Ok(())
}

/// Scans slowly, so that a scan is open most of the time.
fn scan(client: &Client, round: u64) -> Result<()> {
    let prefix = Some("scanned/".into());
    let reverse = round % 2 == 1;
    let scan = client.scan(ScanOptions { prefix, reverse, ..ScanOptions::default() })?;
    let mut expected =
        (0..SCANNED).map(|n| key("scanned", if reverse { SCANNED - 1 - n } else { n }));
    loop {
        let page = scan.next().wait()?;
        if page.is_empty() {
            assert_eq!(expected.next(), None, "a scan ended early");
            return Ok(());
        }
        page.into_iter().for_each(|pair| assert_eq!(Some(pair.key), expected.next()));
        thread::sleep(4 * PAUSE);
    }
}

/// Increments a counter and follows it with a watch, which is reopened from its cursor now and then.
fn watch() -> impl FnMut(&Client, u64) -> Result<()> {
    let mut open = None;
    let mut options = WatchOptions::prefix("counter/");
    let mut seen = BTreeMap::new();
    move |client, round| {
        let watch = match open.take().filter(|_| round % 50 > 0) {
            Some(watch) => watch,
            None => client.watch(options.clone()).wait()?,
        };
        options.cursor = Some(watch.cursor());
        let counter = key("counter", round % COUNTERS);
        let value = client.increment(counter.clone(), 1, defaults()).wait()?;
        while seen.get(&counter) != Some(&value) {
            let event = watch.recv_timeout(TTL)?.expect("an event is missing");
            let count = seen.entry(event.key.clone()).or_insert(0);
            *count += 1;
            assert_eq!(
                number(event.value),
                *count,
                "an event of {:?} is lost or repeated",
                event.key
            );
            options.cursor = Some(watch.cursor());
        }
        open = Some(watch);
        Ok(())
    }
}

/// Takes a lock and makes a fenced write and a conditional one.
fn lock() -> impl FnMut(&Client, u64) -> Result<()> {
    let mut tokens = BTreeMap::new();
    move |client, round| {
        let name = key("lock", round % 8);
        let lock = client.lock(name.clone(), TTL / 4, Some(TTL), LockOptions::default()).wait()?;
        assert!(
            tokens.insert(name, lock.token()) < Some(lock.token()),
            "a fencing token did not grow"
        );
        let guarded = key("guarded", round % 8);
        let fenced = client.put(
            guarded.clone(),
            "a".into(),
            PutOptions { call: defaults(), fence: Some(lock.fence()), ..PutOptions::default() },
        );
        let options = CallOptions { if_revision: Some(fenced.wait()?), ..defaults() };
        client.put(guarded.clone(), "b".into(), options.clone()).wait()?;
        match client.put(guarded, "c".into(), options).wait() {
            Ok(_) => panic!("a revision matched twice"),
            Err(error) if error.kind() != Kind::Conflict => Err(error),
            Err(_) => lock.release().wait().map(drop),
        }
    }
}

/// Writes keys with a lease and with a TTL, and waits for their removal.
fn expire(client: &Client, round: u64) -> Result<()> {
    let prefix = format!("expiring/{round}");
    let lease = client.lease(TTL, defaults()).wait()?;
    for n in 0..4 {
        client
            .put(
                key(&prefix, n),
                "v".into(),
                PutOptions {
                    call: defaults(),
                    expiry: Expiry::Lease(lease.id()),
                    ..PutOptions::default()
                },
            )
            .wait()?;
    }
    let count = || client.count(format!("{prefix}/").into(), defaults()).wait();
    assert_eq!(count()?, 4, "a key of a live lease is gone");
    let brief = Expiry::After(Duration::from_secs(1));
    client
        .put(
            key(&prefix, 4),
            "v".into(),
            PutOptions { call: defaults(), expiry: brief, ..PutOptions::default() },
        )
        .wait()?;
    lease.revoke().wait()?;
    eventually(TTL, "keys to expire", || {
        thread::sleep(8 * PAUSE);
        match count() {
            Ok(left @ 1..) => Err(left),
            outcome => Ok(outcome.map(drop)),
        }
    })
}
