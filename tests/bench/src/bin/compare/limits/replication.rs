//! Models a put's messages and syncs: a node syncs it and replicates it to one follower, which also syncs it.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use cluster::system_env;
use kvcore::api::{Limits, NodeId};
use kvcore::rpc::message::{Append, Appended, LogEntry, reply, request};
use kvcore::rpc::{Answer, Caller, Handler, Identity, Peer, Pool};
use kvcore::types::ClusterId;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use crate::load::{Driver, LoadMode};
use crate::operation::Operation;
use crate::plan::Plan;

const CLIENTS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The log is preallocated and reused, so that a sync writes no metadata.
const LOG_BYTES: usize = 16 << 20;

type Record = (Bytes, oneshot::Sender<()>);

pub fn rate(plan: &Plan, runtime: &Runtime) -> f64 {
    let servers = [1, 2, 3].map(|id| (NodeId(id), Runtime::new().unwrap()));
    let nodes = servers.each_ref().map(|(id, server)| server.block_on(start(*id)));
    for (nth, (node, pool, _)) in nodes.iter().enumerate() {
        node.follower.get_or_init(|| pool.address_peer(&nodes[(nth + 1) % 3].2));
    }
    let rate = runtime.block_on(async {
        let pool = |_| Pool::new(Identity::default(), None, &Limits::default(), system_env());
        let pools = Vec::from_iter((0..CLIENTS).map(pool));
        let peers = |pool: &Pool| nodes.each_ref().map(|(.., address)| pool.address_peer(address));
        let clients = Clients(pools.iter().map(peers).collect());
        let rate = super::measure(&clients, "puts", LoadMode::Clients(CLIENTS), plan).await;
        futures::future::join_all(pools.iter().map(Pool::close)).await;
        rate
    });
    for ((_, server), (_, pool, _)) in servers.iter().zip(&nodes) {
        server.block_on(pool.close());
    }
    rate
}

async fn start(id: NodeId) -> (Arc<Node>, Pool, String) {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&vec![0; LOG_BYTES]).and_then(|()| file.sync_all()).unwrap();
    let (log, records) = mpsc::channel(2 * CLIENTS);
    std::thread::spawn(move || group_commit(&file, records));
    let node = Arc::new(Node { log, follower: OnceLock::new() });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let identity =
        Identity { node: Some(id), cluster: Some(ClusterId(1)), address: address.clone() };
    let pool = Pool::new(identity, Some(node.clone()), &Limits::default(), system_env());
    pool.serve(listener, None).unwrap();
    (node, pool, address)
}

fn group_commit(file: &File, mut records: mpsc::Receiver<Record>) {
    let (mut batch, mut offset) = (Vec::new(), 0);
    while records.blocking_recv_many(&mut batch, 2 * CLIENTS) > 0 {
        let (payloads, waiters): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let bytes = payloads.concat();
        file.write_all_at(&bytes, offset as u64).and_then(|()| file.sync_data()).unwrap();
        offset = (offset + bytes.len()) % LOG_BYTES;
        for waiter in waiters {
            waiter.send(()).unwrap_or(());
        }
    }
}

struct Node {
    log: mpsc::Sender<Record>,
    follower: OnceLock<Peer>,
}

impl Handler for Node {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let request::Body::Append(append) = &request else { panic!("unexpected: {request:?}") };
        let (waiter, synced) = oneshot::channel();
        self.log.try_send((append.entries[0].payload.clone(), waiter)).unwrap();
        let follower = self.follower.get().filter(|_| caller.node.is_none());
        let replicated = follower.map(|follower| follower.call(request, TIMEOUT));
        Box::pin(async {
            if let Some(replicated) = replicated {
                replicated.await?;
            }
            synced.await.unwrap();
            Ok(reply::Body::Appended(Appended::default()))
        })
    }
}

struct Clients(Vec<[Peer; 3]>);

impl Driver for Clients {
    async fn call(&self, caller: usize, operation: Operation) -> Result<u64, String> {
        let Operation::Put(key, value) = operation else { return Err("not a put".into()) };
        // Values are random.
        let node = &self.0[caller][usize::from(value[0]) % 3];
        let entry = LogEntry { payload: [key, value].concat().into(), ..LogEntry::default() };
        let append = request::Body::Append(Append { entries: vec![entry], ..Append::default() });
        node.call(append, TIMEOUT).await.map(|_| 1).map_err(|error| error.to_string())
    }
}
