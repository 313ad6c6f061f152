//! Maps script operations and their arguments to API calls.

use std::path::PathBuf;

use distkv::admin::{Newcomer, Rescale};
use distkv::call::{Batch, Call as Timed, DeletePrefix, GetMany, Increment, PutMany, Read, Update};
use distkv::{Bytes, Changed, Consistency, Db, Entry, Error, Node, Prefer, Result, Scan, Write};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{BuilderExt, Call, Outcome, value};
use crate::script::Mode;
use crate::settings::Settings;
use crate::value::{Data, bytes_json};

/// Operations on a client.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum ClientOp {
    Get {
        key: Data,
        consistency: Option<ConsistencyArg>,
        prefer: Option<PreferArg>,
        timeout_ms: Option<u64>,
    },
    GetMany {
        keys: Vec<Data>,
        consistency: Option<ConsistencyArg>,
        prefer: Option<PreferArg>,
        timeout_ms: Option<u64>,
    },
    PutMany {
        pairs: Vec<(Data, Data)>,
        ttl_ms: Option<u64>,
        timeout_ms: Option<u64>,
    },
    Batch {
        changes: Vec<Change>,
        timeout_ms: Option<u64>,
    },
    Scan {
        prefix: Option<Data>,
        start: Option<Data>,
        end: Option<Data>,
        after: Option<Data>,
        #[serde(default)]
        reverse: bool,
        limit: Option<u64>,
        #[serde(default)]
        keys_only: bool,
        consistency: Option<ConsistencyArg>,
        prefer: Option<PreferArg>,
        timeout_ms: Option<u64>,
        take: Option<usize>,
    },
    Update {
        key: Data,
        append: Option<Data>,
        ttl_ms: Option<u64>,
        keep_ttl: Option<bool>,
        timeout_ms: Option<u64>,
    },
    Increment {
        key: Data,
        by: Option<i64>,
        ttl_ms: Option<u64>,
        keep_ttl: Option<bool>,
        timeout_ms: Option<u64>,
    },
    Count {
        #[serde(default)]
        prefix: Data,
        consistency: Option<ConsistencyArg>,
        prefer: Option<PreferArg>,
        timeout_ms: Option<u64>,
    },
    DeletePrefix(DeletePrefixArgs),
    DeletePrefixKeepingLocks(DeletePrefixArgs),
    DeletePrefixKeepingLocksAndJobs(DeletePrefixArgs),
    Health {
        timeout_ms: Option<u64>,
    },
    OkToStop {
        node: String,
        timeout_ms: Option<u64>,
    },
    Drain {},
    Close {},
}

/// The arguments of deleting a prefix.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeletePrefixArgs {
    prefix: Data,
    #[serde(default)]
    allow_all: bool,
    timeout_ms: Option<u64>,
}

impl DeletePrefixArgs {
    fn call(self, db: &Db) -> DeletePrefix {
        db.delete_prefix(self.prefix)
            .flag(self.allow_all, DeletePrefix::allow_all)
            .ms(self.timeout_ms, DeletePrefix::timeout)
    }
}

/// Operations on a node.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum NodeOp {
    Id {},
    Cluster {},
    Address {},
    Client {},
    Drain {},
    Leave {},
    Departed {},
    Close {},
}

/// Operations without a target.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum GlobalOp {
    Open(Box<Settings>),
    Connect { endpoints: String, timeout_ms: Option<u64> },
    Write { directory: PathBuf, name: String, content: Data },
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsistencyArg {
    Linearizable,
    Lease,
    Stale,
}

/// The preferred replica for a read.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PreferArg {
    Leader,
    Nearest,
}

/// One change of a batch.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub enum Change {
    Put(Put, Data, Data),
    Delete(Delete, Data),
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Put {
    Put,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delete {
    Delete,
}

/// A node to add in a rebalance plan.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewNode {
    weight: Option<f64>,
    zone: Option<String>,
}

impl ClientOp {
    /// Begins the call.
    pub fn begin(self, db: &Db) -> Call {
        match self {
            ClientOp::Get { key, consistency, prefer, timeout_ms } => {
                let get = db
                    .get_entry(key)
                    .with(consistency.map(Into::into), Read::consistency)
                    .with(prefer.map(Into::into), Read::prefer)
                    .ms(timeout_ms, Read::timeout);
                Call::start(get, |found| value(found.map(entry)))
            }
            ClientOp::GetMany { keys, consistency, prefer, timeout_ms } => {
                let get = db
                    .get_many(keys)
                    .with(consistency.map(Into::into), GetMany::consistency)
                    .with(prefer.map(Into::into), GetMany::prefer)
                    .ms(timeout_ms, GetMany::timeout);
                Call::start(get, |found| value(values(&found)))
            }
            ClientOp::PutMany { pairs, ttl_ms, timeout_ms } => {
                let put = db.put_many(pairs).ms(ttl_ms, PutMany::ttl);
                Call::start(put.ms(timeout_ms, PutMany::timeout), value)
            }
            ClientOp::Batch { changes, timeout_ms } => {
                let batch = db.batch(changes.into_iter().map(Into::into));
                Call::start(batch.ms(timeout_ms, Batch::timeout), changed)
            }
            ClientOp::Scan {
                prefix,
                start,
                end,
                after,
                reverse,
                limit,
                keys_only,
                consistency,
                prefer,
                timeout_ms,
                take,
            } => {
                let scan = db
                    .scan(prefix.unwrap_or_default())
                    .with(start, Scan::start)
                    .with(end, Scan::end)
                    .with(after, Scan::after)
                    .flag(reverse, Scan::reverse)
                    .with(limit, Scan::limit)
                    .flag(keys_only, Scan::keys_only)
                    .with(consistency.map(Into::into), Scan::consistency)
                    .with(prefer.map(Into::into), Scan::prefer)
                    .ms(timeout_ms, Scan::timeout);
                let pairs = scan.into_iter().take(take.unwrap_or(usize::MAX));
                let pairs = pairs.map(move |result| {
                    result.map(|entry| pair(&entry.key, &entry.value, keys_only))
                });
                Call::blocking(|| pairs.collect::<Result<_>>().map(Outcome::Value))
            }
            ClientOp::Update { key, append, ttl_ms, keep_ttl, timeout_ms } => {
                let change = move |old: Option<Bytes>| {
                    Ok(append
                        .as_ref()
                        .map(|more| [old.unwrap_or_default(), more.0.clone()].concat()))
                };
                let update = db
                    .update(key, change)
                    .ms(ttl_ms, Update::ttl)
                    .flag(keep_ttl == Some(true), Update::keep_ttl)
                    .flag(keep_ttl == Some(false), Update::clear_ttl)
                    .ms(timeout_ms, Update::timeout);
                Call::start(update, value)
            }
            ClientOp::Increment { key, by, ttl_ms, keep_ttl, timeout_ms } => {
                let increment = db
                    .increment(key, by.unwrap_or(1))
                    .ms(ttl_ms, Increment::ttl)
                    .flag(keep_ttl == Some(true), Increment::keep_ttl)
                    .flag(keep_ttl == Some(false), Increment::clear_ttl)
                    .ms(timeout_ms, Increment::timeout);
                Call::start(increment, value)
            }
            ClientOp::Count { prefix, consistency, prefer, timeout_ms } => {
                let count = db
                    .count(prefix)
                    .with(consistency.map(Into::into), Read::consistency)
                    .with(prefer.map(Into::into), Read::prefer)
                    .ms(timeout_ms, Read::timeout);
                Call::start(count, value)
            }
            ClientOp::DeletePrefix(args) => Call::start(args.call(db), value),
            ClientOp::DeletePrefixKeepingLocks(args) => {
                Call::start(args.call(db).keep_locks(), value)
            }
            ClientOp::DeletePrefixKeepingLocksAndJobs(args) => {
                Call::start(args.call(db).keep_jobs(), value)
            }
            ClientOp::Health { timeout_ms } => {
                let report = db.admin().health_report().ms(timeout_ms, Timed::timeout);
                Call::start(report, |report| value(report.problems))
            }
            ClientOp::OkToStop { node, timeout_ms } => {
                let report = db.admin().ok_to_stop_report(node).ms(timeout_ms, Timed::timeout);
                Call::start(report, |report| value(report.problems))
            }
            ClientOp::Drain {} => Call::start(db.drain(), value),
            ClientOp::Close {} => Call::start(db.close(), value),
        }
    }
}

impl NodeOp {
    /// Begins the call.
    pub fn begin(self, db: &Db, mode: Mode) -> Result<Call> {
        let node = node_of(db)?;
        Ok(match self {
            NodeOp::Id {} => Call::blocking(move || value(node.id().to_string())),
            NodeOp::Cluster {} => Call::blocking(move || value(node.cluster().to_string())),
            NodeOp::Address {} => Call::blocking(move || value(node.address())),
            NodeOp::Client {} => client_of(db, mode)?,
            NodeOp::Drain {} => Call::start(node.drain(), value),
            NodeOp::Leave {} => Call::start(node.leave(), value),
            NodeOp::Departed {} => Call::start(node.departed(), |()| value(true)),
            NodeOp::Close {} => Call::start(db.close(), value),
        })
    }
}

fn node_of(db: &Db) -> Result<Node> {
    db.node().ok_or_else(|| Error::internal("the store has no node"))
}

/// Opens another client of a store's node.
pub fn client_of(db: &Db, mode: Mode) -> Result<Call> {
    let node = node_of(db)?;
    Ok(match mode {
        Mode::Embedded => Call::blocking(move || node.client().map(Outcome::Client)),
        Mode::Thin => connect(&node.address(), None),
    })
}

fn connect(endpoints: &str, timeout_ms: Option<u64>) -> Call {
    let builder =
        distkv::builder().ms(timeout_ms, |builder, timeout| builder.set("timeout", timeout));
    Call::start(builder.connect(endpoints), |db| Ok(Outcome::Client(db)))
}

impl GlobalOp {
    /// Begins the call.
    pub fn begin(self) -> Call {
        match self {
            GlobalOp::Open(args) => Call::start(args.builder().open(), |db| Ok(Outcome::Node(db))),
            GlobalOp::Connect { endpoints, timeout_ms } => connect(&endpoints, timeout_ms),
            GlobalOp::Write { directory, name, content } => Call::blocking(move || {
                std::fs::write(directory.join(name), &content.0)?;
                value(())
            }),
        }
    }
}

/// A fraction in thousandths.
pub fn milli(fraction: f64) -> u32 {
    (fraction * 1000.0).round() as u32
}

pub fn rescale(factor: Option<u8>, auto_split: Option<bool>, split_size: Option<u64>) -> Rescale {
    let mut change = Rescale::default();
    change.replication_factor = factor;
    change.auto_split = auto_split;
    change.split_size = split_size;
    change
}

impl From<ConsistencyArg> for Consistency {
    fn from(arg: ConsistencyArg) -> Consistency {
        match arg {
            ConsistencyArg::Linearizable => Consistency::Linearizable,
            ConsistencyArg::Lease => Consistency::Lease,
            ConsistencyArg::Stale => Consistency::Stale,
        }
    }
}

impl From<PreferArg> for Prefer {
    fn from(arg: PreferArg) -> Prefer {
        match arg {
            PreferArg::Leader => Prefer::Leader,
            PreferArg::Nearest => Prefer::Nearest,
        }
    }
}

/// A call that fails with `error`.
pub fn failed_call(error: Error) -> Call {
    Call::blocking(move || Err(error))
}

fn entry(entry: Entry) -> Value {
    let consistency = match entry.consistency {
        Consistency::Linearizable => ConsistencyArg::Linearizable,
        Consistency::Lease => ConsistencyArg::Lease,
        Consistency::Stale => ConsistencyArg::Stale,
    };
    json!({
        "value": bytes_json(&entry.value),
        "revision": entry.revision,
        "consistency": consistency,
    })
}

/// The results of a batch or commit.
pub fn changed(results: Vec<Changed>) -> Result<Outcome> {
    let results = results.into_iter().map(|changed| match changed {
        Changed::Put { revision } => json!(revision),
        Changed::Deleted { existed } => json!(existed),
    });
    Ok(Outcome::Value(results.collect()))
}

/// The result of `get_many`.
pub fn values(found: &[Option<Bytes>]) -> Value {
    found.iter().map(|one| json!(one.as_deref().map(bytes_json))).collect()
}

/// One item of a scan.
pub fn pair(key: &[u8], value: &[u8], keys_only: bool) -> Value {
    if keys_only { bytes_json(key) } else { json!([bytes_json(key), bytes_json(value)]) }
}

impl From<Change> for Write {
    fn from(change: Change) -> Write {
        match change {
            Change::Put(Put::Put, key, value) => Write::put(key, value),
            Change::Delete(Delete::Delete, key) => Write::delete(key),
        }
    }
}

impl From<NewNode> for Newcomer {
    fn from(node: NewNode) -> Newcomer {
        let defaults = Newcomer::default();
        Newcomer { weight: node.weight.unwrap_or(defaults.weight), zone: node.zone }
    }
}
