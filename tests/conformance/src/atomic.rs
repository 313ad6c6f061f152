//! The script operations `commit` and `transact`.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use kvcore::api::{self, CallOptions, Client, Expiry, ScanOptions, Transaction};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, value};
use crate::coordination::Handles;
use crate::value::{Data, shown};
use crate::verb::{changed, ttl_options, within};

/// The operations of a client that need feature level 3.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum Atomic {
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
    Delete(Data),
}

impl Write {
    fn resolve(self, handles: &Handles) -> api::Result<(api::Change, Expiry)> {
        let put = |key: Data, value: Data| api::Change::Put { key: key.0, value: value.0 };
        Ok(match self {
            Write::Put(key, value) => (put(key, value), Expiry::Never),
            Write::PutTtl(key, value, ms) => {
                (put(key, value), Expiry::After(Duration::from_millis(ms)))
            }
            Write::PutLease(key, value, lease) => {
                (put(key, value), Expiry::Lease(handles.lease(&lease)?.id()))
            }
            Write::PutKeep(key, value) => (put(key, value), Expiry::Keep),
            Write::Delete(key) => (api::Change::Delete { key: key.0 }, Expiry::Never),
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
    reverse: bool,
    limit: Option<u64>,
    keys_only: bool,
}

/// Why a transaction's function failed.
enum Failure {
    Library(api::Error),
    Raised,
}

impl From<api::Error> for Failure {
    fn from(error: api::Error) -> Failure {
        Failure::Library(error)
    }
}

impl Atomic {
    /// Begins the call.
    ///
    /// # Errors
    /// `Internal` for an unknown handle.
    pub fn begin(self, client: &Client, handles: &Handles) -> api::Result<Call> {
        Ok(match self {
            Atomic::Commit { checks, writes, fence, timeout_ms } => {
                let checks = checks.into_iter().map(|check| check.0.into()).collect();
                let writes = writes.into_iter().map(|write| write.0.resolve(handles));
                let (writes, fence) = (writes.collect::<api::Result<_>>()?, handles.fence(fence)?);
                Call::of(client.commit_with(checks, writes, fence, within(timeout_ms)), |results| {
                    value(results.into_iter().map(changed).collect::<Vec<_>>())
                })
            }
            Atomic::Transact { body, timeout_ms } => {
                let (client, handles) = (client.clone(), handles.clone());
                Call::blocking(move || transact(&client, &handles, &body, within(timeout_ms)))
            }
        })
    }
}

fn transact(
    client: &Client,
    handles: &Handles,
    body: &[Tagged<Action>],
    options: CallOptions,
) -> api::Result<Outcome> {
    let (attempts, reads) = (Cell::new(0_u32), RefCell::new(Vec::new()));
    let function = |tx: &Transaction| -> Result<(), Failure> {
        attempts.set(attempts.get() + 1);
        reads.take();
        for action in body {
            let read = action.0.run(client, handles, tx, attempts.get() == 1)?;
            reads.borrow_mut().extend(read);
        }
        Ok(())
    };
    let raised = match client.transact(function, options) {
        Ok(()) => false,
        Err(Failure::Raised) => true,
        Err(Failure::Library(error)) => return Err(error),
    };
    value(json!({ "attempts": attempts.get(), "raised": raised, "reads": reads.take() }))
}

impl Action {
    /// Returns the action's entry in `reads`, if it has one.
    fn run(
        &self,
        client: &Client,
        handles: &Handles,
        tx: &Transaction,
        first: bool,
    ) -> Result<Option<Value>, Failure> {
        match self {
            Action::Get(key) => {
                let found = tx.get(key.0.clone()).wait()?;
                return Ok(Some(json!(found.as_deref().map(shown))));
            }
            Action::GetMany(keys) => {
                let found = tx.get_many(keys.iter().map(|key| key.0.clone()).collect()).wait()?;
                return Ok(Some(
                    found.iter().map(|one| json!(one.as_deref().map(shown))).collect(),
                ));
            }
            Action::Scan(range) => return Ok(Some(range.scan(tx)?)),
            Action::Put(key, value) => tx.put(key.0.clone(), value.0.clone())?,
            Action::Delete(key) => tx.delete(key.0.clone())?,
            Action::PutTtl(key, value, ms) => {
                let expiry = Expiry::After(Duration::from_millis(*ms));
                tx.put_with(key.0.clone(), value.0.clone(), expiry)?;
            }
            Action::PutLease(key, value, lease) => {
                let expiry = Expiry::Lease(handles.lease(lease)?.id());
                tx.put_with(key.0.clone(), value.0.clone(), expiry)?;
            }
            Action::PutKeep(key, value) => {
                tx.put_with(key.0.clone(), value.0.clone(), Expiry::Keep)?
            }
            Action::Increment(key, by, ttl) => {
                let sum = tx.increment(key.0.clone(), *by, ttl_options(ttl.ttl_ms, ttl.keep_ttl));
                return Ok(Some(json!(sum.wait()?)));
            }
            Action::Fence(lock) => tx.fence(handles.lock(lock)?.fence())?,
            Action::Enqueue(queue, value, ms) => {
                let id =
                    tx.enqueue(queue.0.clone(), value.0.clone(), Duration::from_millis(*ms))?;
                return Ok(Some(json!(id)));
            }
            Action::Ack(job) => tx.ack(&handles.job(job)?)?,
            Action::Interfere(key, value) if first => {
                client.put(key.0.clone(), value.0.clone(), CallOptions::default()).wait()?;
            }
            Action::Interfere(..) => {}
            Action::Raise => return Err(Failure::Raised),
        }
        Ok(None)
    }
}

impl Range {
    fn scan(&self, tx: &Transaction) -> api::Result<Value> {
        let Range { reverse, limit, keys_only, .. } = *self;
        let [prefix, start, end] =
            [&self.prefix, &self.start, &self.end].map(|key| key.as_ref().map(|key| key.0.clone()));
        let options =
            ScanOptions { prefix, start, end, reverse, limit, keys_only, ..ScanOptions::default() };
        let pairs = tx.scan(options).wait()?;
        let entries = pairs.iter().map(|(key, value)| match keys_only {
            true => shown(key),
            false => json!([shown(key), shown(value)]),
        });
        Ok(entries.collect())
    }
}

impl From<Check> for api::Check {
    fn from(check: Check) -> api::Check {
        match check {
            Check::Revision(key, revision) => api::Check::revision(key.0, revision),
            Check::Absent(key) => api::Check::absent(key.0),
            Check::Range(start, end) => api::Check::range(start.0, end.map(|end| end.0)),
            Check::Prefix(prefix) => api::Check::prefix(prefix.0),
        }
    }
}
