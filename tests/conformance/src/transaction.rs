//! The script operations `commit` and `transact`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use distkv::call::{Commit, Transact, TxIncrement, TxScan};
use distkv::{Db, Error, Result, Transaction};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{BuilderExt, Call, Outcome, value};
use crate::coordination::Handles;
use crate::operation::{changed, pair, values};
use crate::value::{Data, bytes_json};

/// The operations of a client for transactions.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum TransactionOp {
    Commit {
        checks: Vec<Tagged<Check>>,
        writes: Vec<Tagged<Write>>,
        fence: Option<String>,
        timeout_ms: Option<u64>,
    },
    Transact {
        body: Vec<Tagged<Action>>,
        timeout_ms: Option<u64>,
    },
}

/// An enum variant written as a list: its name, then its fields.
#[derive(Debug)]
pub struct Tagged<T>(T);

impl<'de, T: serde::de::DeserializeOwned> Deserialize<'de> for Tagged<T> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let external = match Vec::<Value>::deserialize(from)?.as_slice() {
            [Value::String(name)] => json!(name),
            [Value::String(name), field] => json!({ name: field }),
            [Value::String(name), fields @ ..] => json!({ name: fields }),
            _ => return Err(serde::de::Error::custom("expected a list that starts with a name")),
        };
        serde_json::from_value(external).map(Tagged).map_err(serde::de::Error::custom)
    }
}

/// One check of a commit.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    Revision(Data, u64),
    Absent(Data),
    Range(Data, Option<Data>),
    Prefix(Data),
}

/// One write of a commit.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Write {
    Put(Data, Data),
    PutTtl(Data, Data, u64),
    PutLease(Data, Data, String),
    PutKeep(Data, Data),
    Add(Data, i64),
    Delete(Data),
}

impl Write {
    fn resolve(self, handles: &Handles) -> Result<distkv::Write> {
        let put = distkv::Write::put;
        Ok(match self {
            Write::Put(key, value) => put(key, value),
            Write::PutTtl(key, value, ms) => put(key, value).ttl(Duration::from_millis(ms)),
            Write::PutLease(key, value, lease) => put(key, value).lease(&handles.lease(&lease)?),
            Write::PutKeep(key, value) => put(key, value).keep_ttl(),
            Write::Add(key, by) => distkv::Write::add(key, by),
            Write::Delete(key) => distkv::Write::delete(key),
        })
    }
}

/// One action of a transaction's function.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Get(Data),
    GetMany(Vec<Data>),
    Scan(Range),
    Put(Data, Data),
    Delete(Data),
    PutTtl(Data, Data, u64),
    PutLease(Data, Data, String),
    PutKeep(Data, Data),
    Add(Data, i64),
    Increment(Data, i64, TtlArguments),
    Fence(String),
    Enqueue(Data, Data, u64),
    Ack(String),
    Interfere(Data, Data),
    Raise,
}

/// The options of an increment in a transaction.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TtlArguments {
    ttl_ms: Option<u64>,
    keep_ttl: Option<bool>,
}

/// The arguments of a scan in a transaction.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Range {
    prefix: Option<Data>,
    start: Option<Data>,
    end: Option<Data>,
    after: Option<Data>,
    reverse: bool,
    limit: Option<u64>,
    keys_only: bool,
}

/// Why a transaction's function failed.
enum Failure {
    Library(Error),
    /// A `raise` action, with the reads made before it.
    Raised(Vec<Value>),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Library(error)
    }
}

impl TransactionOp {
    /// Begins the call.
    ///
    /// # Errors
    /// `Internal` for an unknown handle.
    pub fn begin(self, db: &Db, handles: &Handles) -> Result<Call> {
        Ok(match self {
            TransactionOp::Commit { checks, writes, fence, timeout_ms } => {
                let writes = writes.into_iter().map(|write| write.0.resolve(handles));
                let commit = db
                    .commit(writes.collect::<Result<Vec<_>>>()?)
                    .with(handles.fence(fence)?, Commit::fence)
                    .ms(timeout_ms, Commit::timeout);
                Call::start(checks.into_iter().fold(commit, add_check), changed)
            }
            TransactionOp::Transact { body, timeout_ms } => {
                let db = db.clone();
                let handles = handles.clone();
                Call::blocking(move || transact(&db, &handles, &body, timeout_ms))
            }
        })
    }
}

fn add_check(commit: Commit, check: Tagged<Check>) -> Commit {
    match check.0 {
        Check::Revision(key, revision) => commit.if_revision(key, revision),
        Check::Absent(key) => commit.if_absent(key),
        Check::Range(start, end) => commit.if_no_others_between(start, end),
        Check::Prefix(prefix) => commit.if_no_others(prefix),
    }
}

fn transact(
    db: &Db,
    handles: &Handles,
    body: &[Tagged<Action>],
    timeout_ms: Option<u64>,
) -> Result<Outcome> {
    let attempts = AtomicU32::new(0);
    let call = db.try_transact(async |tx| {
        let first = attempts.fetch_add(1, Ordering::Relaxed) == 0;
        let mut reads = Vec::new();
        for action in body {
            action.0.run(db, handles, &tx, first, &mut reads).await?;
        }
        Ok(reads)
    });
    let (raised, reads) = match call.ms(timeout_ms, Transact::timeout).wait() {
        Ok(reads) => (false, reads),
        Err(Failure::Raised(reads)) => (true, reads),
        Err(Failure::Library(error)) => return Err(error),
    };
    value(json!({ "attempts": attempts.into_inner(), "raised": raised, "reads": reads }))
}

impl Action {
    async fn run(
        &self,
        db: &Db,
        handles: &Handles,
        tx: &Transaction,
        first: bool,
        reads: &mut Vec<Value>,
    ) -> Result<(), Failure> {
        let ms = |ms: &u64| Duration::from_millis(*ms);
        match self {
            Action::Get(key) => reads.push(json!(tx.get(key).await?.as_deref().map(bytes_json))),
            Action::GetMany(keys) => reads.push(values(&tx.get_many(keys).await?)),
            Action::Scan(range) => {
                let pairs = range.scan(tx).await?;
                reads.push(
                    pairs.iter().map(|entry| pair(&entry.0, &entry.1, range.keys_only)).collect(),
                );
            }
            Action::Put(key, value) => tx.put(key, value).await?,
            Action::Delete(key) => tx.delete(key).await?,
            Action::PutTtl(key, value, ttl) => tx.put(key, value).ttl(ms(ttl)).await?,
            Action::PutLease(key, value, lease) => {
                tx.put(key, value).lease(&handles.lease(lease)?).await?
            }
            Action::PutKeep(key, value) => tx.put(key, value).keep_ttl().await?,
            Action::Add(key, by) => tx.add(key, *by).await?,
            Action::Increment(key, by, TtlArguments { ttl_ms, keep_ttl }) => {
                let sum = tx
                    .increment(key, *by)
                    .ms(*ttl_ms, TxIncrement::ttl)
                    .flag(*keep_ttl == Some(true), TxIncrement::keep_ttl)
                    .flag(*keep_ttl == Some(false), TxIncrement::clear_ttl);
                reads.push(sum.await?.into());
            }
            Action::Fence(lock) => tx.fence(&handles.lock(lock)?).await?,
            Action::Enqueue(queue, value, delay) => {
                reads.push(tx.enqueue(queue, value).delay(ms(delay)).await?.into())
            }
            Action::Ack(job) => tx.ack(&handles.job(job)?).await?,
            Action::Interfere(key, value) if first => _ = db.put(key, value).await?,
            Action::Interfere(..) => {}
            Action::Raise => return Err(Failure::Raised(std::mem::take(reads))),
        }
        Ok(())
    }
}

impl Range {
    fn scan(&self, tx: &Transaction) -> TxScan {
        tx.scan(self.prefix.clone().unwrap_or_default())
            .with(self.start.as_ref(), TxScan::start)
            .with(self.end.as_ref(), TxScan::end)
            .with(self.after.as_ref(), TxScan::after)
            .flag(self.reverse, TxScan::reverse)
            .with(self.limit, TxScan::limit)
            .flag(self.keys_only, TxScan::keys_only)
    }
}
