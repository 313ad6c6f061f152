//! Starts and calls etcd members.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use cluster::{Network, unused_address};
use kvcore::api::Consistency;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::grpc::{channel, unary};
use crate::load::Driver;
use crate::operation::Operation;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The largest recommended backend quota, 8 GiB. Writes of large values can exceed the default.
const QUOTA: &str = "8589934592";

/// Three etcd members with default settings. Killed on drop.
pub struct Members {
    program: PathBuf,
    dir: PathBuf,
    peers: Vec<String>,
    addresses: Vec<String>,
    /// The peer and client address that each member binds.
    pub bind_addresses: Vec<[String; 2]>,
    processes: Vec<Child>,
}

impl Members {
    /// Starts the members with their data under `dir`.
    pub fn start(program: &Path, dir: &Path) -> Members {
        Members::start_on(None, program, dir)
    }

    /// Like `start`, but optionally behind the relays of `network`.
    pub fn start_on(network: Option<&Network>, program: &Path, dir: &Path) -> Members {
        let peers: Vec<_> = (0..3).map(|_| unused_address()).collect();
        let addresses: Vec<_> = (0..3).map(|_| unused_address()).collect();
        let bind_address = |advertised: &String| {
            let Some(network) = network else { return advertised.clone() };
            let bound = unused_address();
            network.relay(advertised, &bound);
            bound
        };
        let bind_addresses =
            peers.iter().zip(&addresses).map(|(a, b)| [bind_address(a), bind_address(b)]).collect();
        let peers = peers.iter().map(|peer| format!("http://{peer}")).collect();
        let program = program.to_owned();
        let dir = dir.to_owned();
        let mut members =
            Members { program, dir, peers, addresses, bind_addresses, processes: Vec::new() };
        members.processes = (0..3).map(|nth| members.spawn(nth)).collect();
        members
    }

    fn spawn(&self, nth: usize) -> Child {
        let named = self.peers.iter().enumerate().map(|(nth, peer)| format!("member-{nth}={peer}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        let peer = &self.peers[nth];
        let name = format!("member-{nth}");
        let client = format!("http://{}", self.addresses[nth]);
        let [peer_bound, client_bound] =
            self.bind_addresses[nth].clone().map(|address| format!("http://{address}"));
        let log = File::create(self.dir.join(format!("{name}.log"))).expect("create the log file");
        Command::new(&self.program)
            // At "warn" etcd spends CPU time on logging every slow request.
            .args(["--name", &name, "--logger", "zap", "--log-level", "error"])
            .arg("--data-dir")
            .arg(self.dir.join(&name))
            .args(["--listen-peer-urls", &peer_bound, "--initial-advertise-peer-urls", peer])
            .args(["--listen-client-urls", &client_bound, "--advertise-client-urls", &client])
            .args(["--initial-cluster", &cluster, "--quota-backend-bytes", QUOTA])
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("clone the log file"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot run {}: {error}", self.program.display()))
    }

    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Child::id).collect()
    }

    /// A client with its own connection to one member.
    pub fn client(&self, nth: usize) -> Etcd {
        Etcd(channel(&self.addresses[nth]))
    }

    /// A client of the leader.
    pub async fn connect(&self) -> Etcd {
        self.client(self.leader().await)
    }

    /// Waits for a leader and returns its index.
    pub async fn leader(&self) -> usize {
        let search = async {
            loop {
                for (nth, address) in self.addresses.iter().enumerate() {
                    if let Some(StatusResponse { header: Some(header), leader }) =
                        status(&channel(address)).await
                        && header.member_id == leader
                    {
                        return nth;
                    }
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(ELECTION_TIMEOUT, search).await.expect("etcd elects a leader")
    }

    /// Compacts the history up to the current revision and waits until the leader has removed it.
    pub async fn compact(&self) {
        let Etcd(channel) = self.connect().await;
        let header = status(&channel).await.and_then(|status| status.header).expect("a status");
        let request = Compaction { revision: header.revision, physical: true };
        if let Err(error) = unary::<_, ()>(&channel, "/etcdserverpb.KV/Compact", request).await {
            // OutOfRange: nothing was written since the last compaction.
            assert_eq!(error.code(), Code::OutOfRange, "etcd's compaction failed: {error}");
        }
    }

    /// Sends SIGKILL to a member and waits for it to exit.
    pub fn kill(&mut self, nth: usize) {
        self.processes[nth].kill().expect("the member runs");
        self.processes[nth].wait().expect("the member exits");
    }
}

async fn status(channel: &Channel) -> Option<StatusResponse> {
    unary(channel, "/etcdserverpb.Maintenance/Status", ()).await.ok()
}

impl Drop for Members {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may have exited already.
            drop(process.kill());
            drop(process.wait());
        }
    }
}

/// A connection to one member. Loads use the leader, so that no call has to be forwarded.
#[derive(Clone)]
pub struct Etcd(pub Channel);

impl Driver for Etcd {
    async fn call(&self, _: usize, operation: Operation) -> Result<u64, String> {
        let channel = &self.0;
        let outcome = match operation {
            Operation::Put(key, value) => put(channel, Put { key, value }).await,
            Operation::PutMany(pairs) => {
                let puts = pairs.into_iter().map(|(key, value)| Put { key, value }.into());
                let all = Txn { compare: Vec::new(), success: puts.collect() };
                txn(channel, all).await
            }
            Operation::Swap(key, value, revision) => {
                let compare = Compare::revision(key.clone(), revision);
                let swap = Txn { compare: vec![compare], success: vec![Put { key, value }.into()] };
                txn(channel, swap).await
            }
            Operation::Commit(writes) => {
                let compare = writes.iter().filter_map(|(key, _, revision)| {
                    Some(Compare::revision(key.clone(), (*revision)?))
                });
                let compare = compare.collect();
                let success = writes.into_iter().map(|(key, value, _)| Put { key, value }.into());
                match txn(channel, Txn { compare, success: success.collect() }).await {
                    Err(status) if status.code() == Code::Aborted => Ok(0),
                    revision => revision,
                }
            }
            Operation::Get(key, consistency) => {
                let range = Range {
                    key,
                    serializable: consistency != Consistency::Linearizable,
                    ..Range::default()
                };
                let found = get(channel, range).await;
                found.map(|found| found.kvs.first().map_or(0, |pair| pair.mod_revision))
            }
            Operation::Scan(key, range_end) => {
                let range = Range { key, range_end, ..Range::default() };
                get(channel, range).await.map(|found| found.kvs.len() as i64)
            }
        };
        outcome.map(|figure| figure as u64).map_err(|status| status.to_string())
    }
}

async fn put(channel: &Channel, put: Put) -> Result<i64, Status> {
    let done: PutResponse = unary(channel, "/etcdserverpb.KV/Put", put).await?;
    Ok(done.header.map_or(0, |header| header.revision))
}

async fn get(channel: &Channel, range: Range) -> Result<RangeResponse, Status> {
    unary(channel, "/etcdserverpb.KV/Range", range).await
}

async fn txn(channel: &Channel, txn: Txn) -> Result<i64, Status> {
    let done: TxnResponse = unary(channel, "/etcdserverpb.KV/Txn", txn).await?;
    if !done.succeeded {
        return Err(Status::aborted("revision mismatch"));
    }
    Ok(done.header.map_or(0, |header| header.revision))
}

// The required subset of etcd's `rpc.proto` and `kv.proto`.

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(int64, tag = "3")]
    revision: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Compaction {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(bool, tag = "2")]
    physical: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct Range {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<Pair>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Pair {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Txn {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Compare {
    /// 2 compares the modification revision. The omitted operator defaults to equality.
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

impl Compare {
    fn revision(key: Bytes, revision: u64) -> Compare {
        Compare { target: 2, key, mod_revision: Some(revision as i64) }
    }
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
}

impl From<Put> for RequestOp {
    fn from(put: Put) -> RequestOp {
        RequestOp { put: Some(put) }
    }
}
