//! Maps script operations and their arguments to API calls.

use std::path::PathBuf;
use std::time::Duration;

use kvcore::api::{
    self, CallOptions, Changed, Client, ClientOptions, Consistency, Entry, Newcomer, Node, Prefer,
    Rescale, ScanOptions,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, value};
use crate::script::Mode;
use crate::settings::Settings;
use crate::value::{Data, shown};

/// The verbs of a client.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum OfClient {
    Get {
        key: Data,
        #[serde(default)]
        consistency: Fresh,
        #[serde(default)]
        prefer: Who,
        timeout_ms: Option<u64>,
    },
    GetMany {
        keys: Vec<Data>,
        #[serde(default)]
        consistency: Fresh,
        #[serde(default)]
        prefer: Who,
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
        #[serde(default)]
        consistency: Fresh,
        #[serde(default)]
        prefer: Who,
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
    Close {},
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
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fresh {
    #[default]
    Linearizable,
    Lease,
    Stale,
}

/// Who is to answer a read.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Who {
    #[default]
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
    pub fn begin(self, client: &Client) -> Call {
        match self {
            OfClient::Get { key, consistency, prefer, timeout_ms } => {
                let options = reading(consistency, prefer, timeout_ms);
                Call::of(client.get(key.0, options), |found| value(found.map(entry)))
            }
            OfClient::GetMany { keys, consistency, prefer, timeout_ms } => {
                let keys = keys.into_iter().map(|key| key.0).collect();
                let options = reading(consistency, prefer, timeout_ms);
                let found = |found: Option<Entry>| found.map(|entry| shown(&entry.value));
                Call::of(client.get_many(keys, options), move |answers| each(answers, found))
            }
            OfClient::PutMany { pairs, ttl_ms: Some(ms), timeout_ms } => {
                let put =
                    |(key, value): (Data, Data)| api::Change::Put { key: key.0, value: value.0 };
                let (puts, expiry) = (
                    pairs.into_iter().map(put).collect(),
                    api::Expiry::After(Duration::from_millis(ms)),
                );
                Call::of(client.batch_with(puts, expiry, false, within(timeout_ms)), |made| {
                    each(made, changed)
                })
            }
            OfClient::PutMany { pairs, ttl_ms: None, timeout_ms } => {
                let pairs = pairs.into_iter().map(|(key, value)| (key.0, value.0)).collect();
                Call::of(client.put_many(pairs, within(timeout_ms)), |made| each(made, |one| one))
            }
            OfClient::Batch { changes, timeout_ms } => {
                let changes = changes.into_iter().map(Into::into).collect();
                Call::of(client.batch(changes, within(timeout_ms)), |made| each(made, changed))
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
                let CallOptions { timeout, consistency, prefer, .. } =
                    reading(consistency, prefer, timeout_ms);
                let [prefix, start, end] = [prefix, start, end].map(|key| key.map(|key| key.0));
                let scan = client.scan(ScanOptions {
                    prefix,
                    start,
                    end,
                    reverse,
                    keys_only,
                    limit,
                    timeout,
                    consistency,
                    prefer,
                });
                Call::scan(scan, keys_only, take)
            }
            OfClient::Update { key, append, ttl_ms, keep_ttl, timeout_ms } => {
                let change = move |found: Option<Entry>| {
                    let old = found.map(|entry| entry.value).unwrap_or_default();
                    append.as_ref().map(|more| [old, more.0.clone()].concat().into())
                };
                Call::of(
                    client.update_with(
                        key.0,
                        change,
                        ttl_options(ttl_ms, keep_ttl),
                        within(timeout_ms),
                    ),
                    value,
                )
            }
            OfClient::Close {} => {
                let client = client.clone();
                Call::blocking(move || {
                    client.close();
                    value(())
                })
            }
        }
    }
}

impl OfNode {
    /// Begins the call.
    pub fn begin(self, node: &Node, mode: Mode) -> Call {
        let same = node.clone();
        match self {
            OfNode::Id {} => Call::blocking(move || value(same.id().to_string())),
            OfNode::Cluster {} => Call::blocking(move || value(same.cluster().to_string())),
            OfNode::Address {} => Call::blocking(move || value(same.address())),
            OfNode::Client {} => client_of(node, mode),
            OfNode::Leave {} => Call::of(node.leave(), value),
            OfNode::Departed {} => Call::of(node.departed(), |()| value(true)),
            OfNode::Close {} => Call::blocking(move || same.close().and_then(value)),
        }
    }
}

/// Opens a client to a node, in the way of a mode.
pub fn client_of(node: &Node, mode: Mode) -> Call {
    match mode {
        Mode::Embedded => {
            let node = node.clone();
            Call::blocking(move || node.client().map(Outcome::Client))
        }
        Mode::Thin => connect(&node.address(), None),
    }
}

fn connect(endpoints: &str, timeout_ms: Option<u64>) -> Call {
    let mut options = ClientOptions::default();
    if let Some(timeout) = timeout_ms.map(Duration::from_millis) {
        (options.timeout, options.connect_timeout) = (timeout, timeout);
    }
    Call::of(Client::connect(endpoints, options), |client| Ok(Outcome::Client(client)))
}

impl OfNeither {
    /// Begins the call.
    pub fn begin(self) -> Call {
        match self {
            OfNeither::Open(settings) => match (*settings).try_into() {
                Ok(config) => Call::of(Node::start_with(config), |node| Ok(Outcome::Node(node))),
                Err(error) => Call::blocking(move || Err(error)),
            },
            OfNeither::Connect { endpoints, timeout_ms } => connect(&endpoints, timeout_ms),
            OfNeither::Write { directory, name, content } => Call::blocking(move || {
                std::fs::write(directory.join(name), &content.0)?;
                value(())
            }),
        }
    }
}

/// Options with only a timeout.
pub fn within(timeout_ms: Option<u64>) -> CallOptions {
    CallOptions { timeout: timeout_ms.map(Duration::from_millis), ..CallOptions::default() }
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

pub fn reading(fresh: Fresh, who: Who, timeout_ms: Option<u64>) -> CallOptions {
    let consistency = match fresh {
        Fresh::Linearizable => Consistency::Linearizable,
        Fresh::Lease => Consistency::Lease,
        Fresh::Stale => Consistency::Stale,
    };
    let prefer = match who {
        Who::Leader => Prefer::Leader,
        Who::Nearest => Prefer::Nearest,
    };
    CallOptions { consistency, prefer, ..within(timeout_ms) }
}

/// A call that was refused for what it was given.
pub fn refused(error: api::Error) -> Call {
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

/// The result of one write of a batch or commit.
pub fn changed(changed: Changed) -> Value {
    match changed {
        Changed::Put { revision } => json!(revision),
        Changed::Deleted { existed } => json!(existed),
    }
}

/// What became of each key, or the first error.
fn each<T, S: Serialize>(
    answers: Vec<api::Result<T>>,
    show: impl Fn(T) -> S,
) -> api::Result<Outcome> {
    value(answers.into_iter().map(|answer| answer.map(&show)).collect::<api::Result<Vec<S>>>()?)
}

impl From<Change> for api::Change {
    fn from(change: Change) -> api::Change {
        match change {
            Change::Put(Put::Put, key, value) => api::Change::Put { key: key.0, value: value.0 },
            Change::Delete(Delete::Delete, key) => api::Change::Delete { key: key.0 },
        }
    }
}

impl From<NewNode> for Newcomer {
    fn from(node: NewNode) -> Newcomer {
        let usual = Newcomer::default();
        Newcomer { weight: node.weight.unwrap_or(usual.weight), zone: node.zone }
    }
}

/// The arguments `ttl_ms` and `keep_ttl`.
pub fn ttl_options(ttl_ms: Option<u64>, keep_ttl: Option<bool>) -> api::TtlOptions {
    api::TtlOptions { ttl: ttl_ms.map(Duration::from_millis), keep_ttl }
}
