//! A client that runs the operations of the workloads and records them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{
    Bytes, CallOptions, Change, Check, Client, Consistency, Expiry, Kind, Op, Prefer, Result,
    Revision, ScanOptions, Transaction,
};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};

use super::Run;
use super::history::{Key, Method, Outcome, Record, Value, Values};
use super::workload::subset;
use crate::clients::scan_all;
use crate::machine;
use crate::nodes::nearest_consistency;

/// The share of writes that are cancelled if they take longer than a random time. Reads are cancelled less often.
const CANCELLED: f64 = 0.15;
/// The longest such time: about that of a commit without faults.
const CANCEL_AFTER: Duration = Duration::from_millis(6);
/// A transaction is dropped after this many conflicts, which bounds the cost of a seed.
const ATTEMPTS: usize = 3;

/// The keys that one attempt reads.
struct Selection {
    id: u64,
    keys: Vec<Key>,
    /// If set, the keys are read by a scan of this prefix.
    prefix: Option<String>,
}

/// The result of plain reads.
#[derive(Default)]
struct Found {
    values: Values,
    /// Of the keys that exist.
    revisions: BTreeMap<Key, Revision>,
}

/// One client, while it runs one workload.
pub struct Caller<'a> {
    pub client: &'a Client,
    pub random: &'a mut SmallRng,
    pub run: &'a Run,
}

impl Caller<'_> {
    /// Runs one random operation.
    pub fn step(&mut self) {
        let result = match self.random.random_range(0..100) {
            0..45 => self.transact(true),
            45..57 => self.transact(false),
            57..72 => self.commit(),
            72..82 => self.write(),
            82..92 => self.increment(),
            _ => {
                let selection = self.select();
                self.read(&selection).map(drop)
            }
        };
        self.check_error(result);
    }

    /// Runs one transaction that writes.
    pub fn update(&mut self) {
        let result = self.transact(true);
        self.check_error(result);
    }

    fn check_error(&self, result: Result<()>) {
        if let Err(error) = result {
            let caused = matches!(error.kind(), Kind::Conflict | Kind::Cancelled);
            assert!(caused || is_expected(&error), "{}: {error}", self.run.workload.name());
        }
    }

    fn select(&mut self) -> Selection {
        let id = self.run.attempts.fetch_add(1, Ordering::Relaxed);
        let (prefix, keys) = self.run.workload.keys(id);
        match (keys, self.random.random_range(0..10)) {
            (Some(keys), 0..6) => Selection { id, keys: subset(keys, self.random), prefix: None },
            (Some(keys), 6..9) => Selection { id, keys, prefix: None },
            (keys, _) => Selection { id, keys: keys.unwrap_or_default(), prefix: Some(prefix) },
        }
    }

    /// Runs an interactive transaction, with one record per attempt.
    fn transact(&mut self, writing: bool) -> Result<()> {
        let mut transaction = self.client.begin_transaction(CallOptions::default())?;
        let mut invoked = machine::elapsed();
        for _ in 0..ATTEMPTS {
            let mut record = Record { invoked, ..begin(Method::Transaction) };
            let selection = self.select();
            record.reads =
                self.read_in(&transaction, &selection).inspect_err(|_| transaction.close())?;
            if writing {
                record.writes = self.run.workload.update(&record.reads, selection.id, self.random);
                self.write_in(&transaction, &record.writes)?;
            }
            // The next attempt may read a snapshot that is taken while this one ends.
            invoked = machine::elapsed();
            let next = if self.random.random_bool(0.05) {
                let next = self.wait(transaction.abort(), CANCELLED);
                // An abort that requires no retry has validated the reads.
                if matches!(next, Ok(None)) {
                    self.push(
                        Record { writes: Values::new(), ..record.clone() },
                        Outcome::Committed,
                    );
                }
                self.push(record, Outcome::Aborted);
                next
            } else {
                let next = self.wait(transaction.finish(true), CANCELLED);
                let outcome =
                    if matches!(next, Ok(Some(_))) { Outcome::Aborted } else { outcome(&next) };
                self.finish(record, outcome)?;
                next
            };
            match next? {
                Some(next) => transaction = next,
                None => break,
            }
        }
        Ok(())
    }

    fn read_in(&mut self, transaction: &Transaction, selection: &Selection) -> Result<Values> {
        let keys = &selection.keys;
        let mut values = absent(keys);
        if let Some(prefix) = &selection.prefix {
            let options = ScanOptions { reverse: self.random.random(), ..prefix_scan(prefix) };
            let pairs = self.wait(transaction.scan(options), CANCELLED / 4.0)?;
            values.extend(pairs.iter().map(|(key, value)| (text(key), decode(value))));
            return Ok(values);
        }
        let found = if self.random.random() {
            self.wait(transaction.get_many(keys.iter().map(bytes).collect()), CANCELLED / 4.0)?
        } else {
            let gets =
                keys.iter().map(|key| self.wait(transaction.get(bytes(key)), CANCELLED / 8.0));
            gets.collect::<Result<Vec<_>>>()?
        };
        let found = keys.iter().zip(found);
        values.extend(found.filter_map(|(key, value)| Some((key.clone(), decode(&value?)))));
        Ok(values)
    }

    /// Buffers the writes, and checks that the transaction reads them.
    fn write_in(&mut self, transaction: &Transaction, writes: &Values) -> Result<()> {
        for change in self.changes(writes) {
            let key = change.key().clone();
            let written = match change {
                Change::Put { key, value } => {
                    transaction.put(key, value.clone(), Expiry::Never).map(|()| Some(value))
                }
                Change::Delete { key } => transaction.delete(key).map(|()| None),
                Change::Add { .. } => unreachable!("only the ledger adds"),
            }?;
            assert_eq!(transaction.get(key).wait()?, written, "a transaction missed its own write");
        }
        Ok(())
    }

    /// Reads outside a transaction, then commits an update if nothing changed.
    fn commit(&mut self) -> Result<()> {
        let selection = self.select();
        let Found { values, revisions } = self.read(&selection)?;
        let mut checks: Vec<Check> = revisions
            .iter()
            .map(|(key, revision)| Check::revision(bytes(key), *revision))
            .collect();
        match &selection.prefix {
            Some(prefix) => checks.push(Check::prefix(bytes(prefix))),
            None => {
                let missing = values.keys().filter(|key| !revisions.contains_key(*key));
                checks.extend(missing.map(|key| Check::absent(bytes(key))));
            }
        }
        let writes = self.run.workload.update(&values, selection.id, self.random);
        let record = Record { reads: values, writes, ..begin(Method::Commit) };
        let commit =
            self.client.commit(checks, self.changes(&record.writes), CallOptions::default());
        self.finish_write(record, commit)
    }

    /// A conditional put, or an unconditional delete in a workload that has no fixed keys.
    fn write(&mut self) -> Result<()> {
        let mut selection = self.select();
        if let Some(key) = selection.keys.drain(..).choose(self.random) {
            return self.put(key, selection.id);
        }
        let found = self.read(&selection)?;
        let Some(key) = self.run.workload.obsolete(&found.values) else { return Ok(()) };
        let record = Record { writes: absent([&key]), ..begin(Method::Write) };
        let delete = self.client.delete(bytes(&key), CallOptions::default());
        self.finish_write(record, delete)
    }

    fn put(&mut self, key: Key, id: u64) -> Result<()> {
        let found = self.read(&Selection { id, keys: vec![key.clone()], prefix: None })?;
        let if_revision = Some(found.revisions.get(&key).copied().unwrap_or_default());
        let writes = self.run.workload.update(&found.values, id, self.random);
        let record = Record { reads: found.values, writes, ..begin(Method::Write) };
        let options = CallOptions { if_revision, ..CallOptions::default() };
        let put = self.client.put(bytes(&key), encode(&record.writes[&key]), options);
        self.finish_write(record, put)
    }

    /// Waits for a write or cancels it, and records its outcome.
    fn finish_write<T: Send + 'static>(&mut self, record: Record, call: Op<T>) -> Result<()> {
        let result = self.wait(call, CANCELLED);
        self.finish(record, outcome(&result))?;
        result.map(drop)
    }

    /// An increment, or a plain write in a workload that allows none.
    fn increment(&mut self) -> Result<()> {
        let Selection { id, keys, .. } = self.select();
        let Some(by) = self.run.workload.increment(id) else { return self.write() };
        let key = keys.into_iter().choose(self.random).unwrap();
        let mut record = begin(Method::Increment);
        let increment = self.client.increment(bytes(&key), by, CallOptions::default());
        let result = self.wait(increment, CANCELLED);
        if let Ok(sum) = &result {
            record.reads.insert(key.clone(), vec![sum - by]);
        }
        record.writes.insert(key, vec![result.as_ref().map_or(by, |sum| *sum)]);
        self.finish(record, outcome(&result))?;
        result.map(drop)
    }

    /// Reads outside a transaction at a random consistency level, with one record per key.
    fn read(&mut self, selection: &Selection) -> Result<Found> {
        let (consistency, prefer) = match self.random.random_range(0..10) {
            0..3 => (Consistency::Linearizable, Prefer::Leader),
            3..6 => (nearest_consistency(), Prefer::Nearest),
            6..9 => (Consistency::Lease, Prefer::Leader),
            _ => (Consistency::Stale, Prefer::Nearest),
        };
        let invoked =
            if consistency == Consistency::Stale { Duration::ZERO } else { machine::elapsed() };
        let options = CallOptions { consistency, prefer, ..CallOptions::default() };
        let mut found = Found { values: absent(&selection.keys), ..Found::default() };
        let mut add = |key: Key, value: &Bytes, revision| {
            found.values.insert(key.clone(), decode(value));
            found.revisions.insert(key, revision);
        };
        if let Some(prefix) = &selection.prefix {
            let options = ScanOptions { consistency, prefer, ..prefix_scan(prefix) };
            for pair in scan_all(self.client, options)? {
                add(text(&pair.key), &pair.value, pair.revision);
            }
        } else {
            let entries = match &selection.keys[..] {
                [key] => vec![self.client.get(bytes(key), options).wait()],
                keys => self.client.get_many(keys.iter().map(bytes).collect(), options).wait()?,
            };
            for (key, entry) in selection.keys.iter().zip(entries) {
                if let Some(entry) = entry? {
                    add(key.clone(), &entry.value, entry.revision);
                }
            }
        }
        for (key, value) in &found.values {
            let reads = Values::from([(key.clone(), value.clone())]);
            self.push(Record { invoked, reads, ..begin(Method::Read) }, Outcome::Committed);
        }
        Ok(found)
    }

    /// The writes in random order, because the first one selects the coordinator.
    fn changes(&mut self, writes: &Values) -> Vec<Change> {
        let change = |(key, value): (&Key, &Value)| match value.is_empty() {
            true => Change::Delete { key: bytes(key) },
            false => Change::Put { key: bytes(key), value: encode(value) },
        };
        let mut changes: Vec<Change> = writes.iter().map(change).collect();
        changes.shuffle(self.random);
        changes
    }

    /// Waits for a call, or with that probability cancels it if it does not return soon.
    fn wait<T: Send + 'static>(&mut self, call: Op<T>, probability: f64) -> Result<T> {
        if self.random.random_bool(probability)
            && !call.is_ready_within(CANCEL_AFTER.mul_f64(self.random.random()))?
        {
            self.run.cancelled.fetch_add(1, Ordering::Relaxed);
            call.cancel();
            return call.wait();
        }
        call.wait().inspect_err(|error| assert_ne!(error.kind(), Kind::Cancelled, "{error}"))
    }

    /// Records an operation. If it wrote several keys, reads them at once, while some may still be locked.
    fn finish(&mut self, record: Record, outcome: Outcome) -> Result<()> {
        let keys: Vec<Key> = record.writes.keys().cloned().collect();
        self.push(record, outcome);
        let rounds = match outcome {
            _ if keys.len() < 2 => 0,
            Outcome::Aborted => 0,
            Outcome::Committed if self.random.random() => {
                return self.read(&Selection { id: 0, keys, prefix: None }).map(drop);
            }
            Outcome::Committed => 1,
            // The decision may be yet to come, and the participants learn it late.
            Outcome::Unknown => 3,
        };
        // One after the other: once a read has seen the commit, all later ones must.
        for key in keys.iter().cycle().take(rounds * keys.len()) {
            self.read(&Selection { id: 0, keys: vec![key.clone()], prefix: None })?;
        }
        Ok(())
    }

    fn push(&self, record: Record, outcome: Outcome) {
        self.run.history().push(Record { returned: machine::elapsed(), outcome, ..record });
    }
}

/// The record of an operation that begins now.
pub fn begin(method: Method) -> Record {
    let now = machine::elapsed();
    let reads = Values::new();
    let writes = Values::new();
    Record { method, invoked: now, returned: now, outcome: Outcome::Unknown, reads, writes }
}

pub fn outcome<T>(result: &Result<T>) -> Outcome {
    match result {
        Ok(_) => Outcome::Committed,
        Err(error) if error.kind().maybe_applied() => Outcome::Unknown,
        Err(_) => Outcome::Aborted,
    }
}

fn absent<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Values {
    keys.into_iter().map(|key| (key.clone(), Value::new())).collect()
}

pub fn prefix_scan(prefix: &str) -> ScanOptions {
    ScanOptions { prefix: Some(bytes(prefix)), ..ScanOptions::default() }
}

pub fn bytes(text: impl AsRef<str>) -> Bytes {
    Bytes::copy_from_slice(text.as_ref().as_bytes())
}

pub fn text(bytes: &Bytes) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn encode(value: &Value) -> Bytes {
    bytes(value.iter().map(i64::to_string).collect::<Vec<_>>().join(" "))
}

pub fn decode(value: &Bytes) -> Value {
    text(value).split(' ').map(|element| element.parse().unwrap()).collect()
}
