//! Maps script operations and their arguments to API calls.

use std::path::PathBuf;

use distkv::admin::{Newcomer, Rescale};
use distkv::call::{Batch, Call as Timed, DeletePrefix, GetMany, Increment, PutMany, Read, Update};
use distkv::{Bytes, Changed, Consistency, Db, Entry, Error, Node, Prefer, Result, Scan, Write};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, With, value};
use crate::script::Mode;
use crate::settings::Settings;
use crate::value::{Data, shown};

/// The verbs of a client.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum OfClient {
    Get {
        key: Data,
        consistency: Option<Fresh>,
        prefer: Option<Who>,
        timeout_ms: Option<u64>,
    },
    GetMany {
        keys: Vec<Data>,
        consistency: Option<Fresh>,
        prefer: Option<Who>,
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
        #[serde(default)]
        reverse: bool,
        limit: Option<u64>,
        #[serde(default)]
        keys_only: bool,
        consistency: Option<Fresh>,
        prefer: Option<Who>,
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
        consistency: Option<Fresh>,
        prefer: Option<Who>,
        timeout_ms: Option<u64>,
    },
    DeletePrefix(Deletion),
    DeletePrefixKeepingLocks(Deletion),
    DeletePrefixKeepingLocksAndJobs(Deletion),
    Health {
        timeout_ms: Option<u64>,
    },
    OkToStop {
        node: String,
        timeout_ms: Option<u64>,
    },
    Close {},
}

/// The arguments of deleting a prefix.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deletion {
    prefix: Data,
    #[serde(default)]
    allow_all: bool,
    timeout_ms: Option<u64>,
}

impl Deletion {
    fn call(self, db: &Db) -> DeletePrefix {
        db.delete_prefix(self.prefix)
            .flag(self.allow_all, DeletePrefix::allow_all)
            .ms(self.timeout_ms, DeletePrefix::timeout)
    }
}

/// The verbs of a node.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum OfNode {
    Id {},
    Cluster {},
    Address {},
    Client {},
    Leave {},
    Departed {},
    Close {},
}

/// The verbs of neither.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum OfNeither {
    Open(Box<Settings>),
    Connect { endpoints: String, timeout_ms: Option<u64> },
    Write { directory: PathBuf, name: String, content: Data },
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fresh {
    Linearizable,
    Lease,
    Stale,
}

/// Who is to answer a read.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Who {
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

/// A node that is not there yet.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewNode {
    weight: Option<f64>,
    zone: Option<String>,
}

impl OfClient {
    /// Begins the call.
    pub fn begin(self, db: &Db) -> Call {
        match self {
            OfClient::Get { key, consistency, prefer, timeout_ms } => {
                let get = db
                    .get_entry(key)
                    .with(consistency.map(Into::into), Read::consistency)
                    .with(prefer.map(Into::into), Read::prefer)
                    .ms(timeout_ms, Read::timeout);
                Call::of(get, |found| value(found.map(entry)))
            }
            OfClient::GetMany { keys, consistency, prefer, timeout_ms } => {
                let get = db
                    .get_many(keys)
                    .with(consistency.map(Into::into), GetMany::consistency)
                    .with(prefer.map(Into::into), GetMany::prefer)
                    .ms(timeout_ms, GetMany::timeout);
                Call::of(get, |found| value(values(&found)))
            }
            OfClient::PutMany { pairs, ttl_ms, timeout_ms } => {
                let put = db.put_many(pairs).ms(ttl_ms, PutMany::ttl);
                Call::of(put.ms(timeout_ms, PutMany::timeout), value)
            }
            OfClient::Batch { changes, timeout_ms } => {
                let batch = db.batch(changes.into_iter().map(Into::into));
                Call::of(batch.ms(timeout_ms, Batch::timeout), changed)
            }
            OfClient::Scan {
                prefix,
                start,
                end,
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
                    .flag(reverse, Scan::reverse)
                    .with(limit, Scan::limit)
                    .flag(keys_only, Scan::keys_only)
                    .with(consistency.map(Into::into), Scan::consistency)
                    .with(prefer.map(Into::into), Scan::prefer)
                    .ms(timeout_ms, Scan::timeout);
                let pairs = scan.into_iter().take(take.unwrap_or(usize::MAX));
                let pairs = pairs.map(move |it| it.map(|it| pair(&it.key, &it.value, keys_only)));
                Call::blocking(|| pairs.collect::<Result<_>>().map(Outcome::Value))
            }
            OfClient::Update { key, append, ttl_ms, keep_ttl, timeout_ms } => {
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
                Call::of(update, value)
            }
            OfClient::Increment { key, by, ttl_ms, keep_ttl, timeout_ms } => {
                let increment = db
                    .increment(key, by.unwrap_or(1))
                    .ms(ttl_ms, Increment::ttl)
                    .flag(keep_ttl == Some(true), Increment::keep_ttl)
                    .flag(keep_ttl == Some(false), Increment::clear_ttl)
                    .ms(timeout_ms, Increment::timeout);
                Call::of(increment, value)
            }
            OfClient::Count { prefix, consistency, prefer, timeout_ms } => {
                let count = db
                    .count(prefix)
                    .with(consistency.map(Into::into), Read::consistency)
                    .with(prefer.map(Into::into), Read::prefer)
                    .ms(timeout_ms, Read::timeout);
                Call::of(count, value)
            }
            OfClient::DeletePrefix(given) => Call::of(given.call(db), value),
            OfClient::DeletePrefixKeepingLocks(given) => {
                Call::of(given.call(db).keep_locks(), value)
            }
            OfClient::DeletePrefixKeepingLocksAndJobs(given) => {
                Call::of(given.call(db).keep_jobs(), value)
            }
            OfClient::Health { timeout_ms } => {
                let report = db.admin().health_report().ms(timeout_ms, Timed::timeout);
                Call::of(report, |report| value(report.problems))
            }
            OfClient::OkToStop { node, timeout_ms } => {
                let report = db.admin().ok_to_stop_report(node).ms(timeout_ms, Timed::timeout);
                Call::of(report, |report| value(report.problems))
            }
            OfClient::Close {} => Call::of(db.close(), value),
        }
    }
}

impl OfNode {
    /// Begins the call.
    pub fn begin(self, db: &Db, mode: Mode) -> Result<Call> {
        let node = node_of(db)?;
        Ok(match self {
            OfNode::Id {} => Call::blocking(move || value(node.id().to_string())),
            OfNode::Cluster {} => Call::blocking(move || value(node.cluster().to_string())),
            OfNode::Address {} => Call::blocking(move || value(node.address())),
            OfNode::Client {} => client_of(db, mode)?,
            OfNode::Leave {} => Call::of(node.leave(), value),
            OfNode::Departed {} => Call::of(node.departed(), |()| value(true)),
            OfNode::Close {} => Call::of(db.close(), value),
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
    let builder = distkv::builder().ms(timeout_ms, |it, timeout| it.set("timeout", timeout));
    Call::of(builder.connect(endpoints), |db| Ok(Outcome::Client(db)))
}

impl OfNeither {
    /// Begins the call.
    pub fn begin(self) -> Call {
        match self {
            OfNeither::Open(given) => Call::of(given.builder().open(), |db| Ok(Outcome::Node(db))),
            OfNeither::Connect { endpoints, timeout_ms } => connect(&endpoints, timeout_ms),
            OfNeither::Write { directory, name, content } => Call::blocking(move || {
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
    (change.replication_factor, change.auto_split, change.split_size) =
        (factor, auto_split, split_size);
    change
}

impl From<Fresh> for Consistency {
    fn from(fresh: Fresh) -> Consistency {
        match fresh {
            Fresh::Linearizable => Consistency::Linearizable,
            Fresh::Lease => Consistency::Lease,
            Fresh::Stale => Consistency::Stale,
        }
    }
}

impl From<Who> for Prefer {
    fn from(who: Who) -> Prefer {
        match who {
            Who::Leader => Prefer::Leader,
            Who::Nearest => Prefer::Nearest,
        }
    }
}

/// A call that was refused for what it was given.
pub fn refused(error: Error) -> Call {
    Call::blocking(move || Err(error))
}

fn entry(entry: Entry) -> Value {
    let consistency = match entry.consistency {
        Consistency::Linearizable => Fresh::Linearizable,
        Consistency::Lease => Fresh::Lease,
        Consistency::Stale => Fresh::Stale,
    };
    json!({
        "value": shown(&entry.value),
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
    found.iter().map(|one| json!(one.as_deref().map(shown))).collect()
}

/// One item of a scan.
pub fn pair(key: &[u8], value: &[u8], keys_only: bool) -> Value {
    if keys_only { shown(key) } else { json!([shown(key), shown(value)]) }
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
        let usual = Newcomer::default();
        Newcomer { weight: node.weight.unwrap_or(usual.weight), zone: node.zone }
    }
}
