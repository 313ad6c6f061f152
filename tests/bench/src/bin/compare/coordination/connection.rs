//! One interface to the clusters, watches and locks of both systems.

use bytes::Bytes;
use cluster::{Cluster, TestEnv, TestNode, retrying_client};
use futures::future::join_all;
use kvcore::api::{Client, Lock, LockOptions, Watch, WatchOptions};

use super::{Benchmark, TIMEOUT, etcd_calls};
use crate::etcd::{Etcd, Members};
use crate::load::Driver;
use crate::operation::Operation;
use crate::workload::{System, VALUE_BYTES};

/// Three server processes with default settings. The directory is last, so that it outlives them.
pub enum Servers {
    Etcd { members: Members, leader: usize, _env: TestEnv },
    Distkv { cluster: Cluster, _env: TestEnv },
}

impl Servers {
    pub fn start(system: System, benchmark: &Benchmark<'_>) -> Servers {
        let env = TestEnv::new();
        if system == System::Etcd {
            let members = Members::start(&benchmark.plan.etcd, env.path());
            let leader = benchmark.runtime.block_on(members.leader());
            return Servers::Etcd { members, leader, _env: env };
        }
        Servers::Distkv { cluster: start_distkv(&env), _env: env }
    }

    pub fn system(&self) -> System {
        match self {
            Servers::Etcd { .. } => System::Etcd,
            Servers::Distkv { .. } => System::Distkv,
        }
    }

    pub fn pids(&self) -> Vec<u32> {
        match self {
            Servers::Etcd { members, .. } => members.pids(),
            Servers::Distkv { cluster, .. } => cluster.nodes.iter().map(TestNode::pid).collect(),
        }
    }

    /// New connections for `runtime`. The first is to etcd's leader, and the others to its members round-robin.
    pub fn connect(&self, count: usize, runtime: &tokio::runtime::Runtime) -> Vec<Connection> {
        let connect = |nth| match self {
            Servers::Etcd { members, leader, .. } => {
                let _entered = runtime.enter();
                Connection::Etcd(members.client((leader + nth) % 3))
            }
            Servers::Distkv { cluster, .. } => {
                Connection::Distkv(retrying_client(&cluster.endpoints()))
            }
        };
        (0..count).map(connect).collect()
    }

    /// A new connection that needs no forwarding: to the leader, in the case of etcd.
    pub fn connect_direct(&self, runtime: &tokio::runtime::Runtime) -> Connection {
        self.connect(1, runtime).remove(0)
    }
}

/// Starts three nodes and waits until their leaders are balanced.
pub fn start_distkv(env: &TestEnv) -> Cluster {
    let cluster = Cluster::of(env, 3, &["--partitions=8"]);
    cluster.wait_balanced(TIMEOUT);
    cluster
}

/// A value of the default size that starts with a sequence number.
pub fn value(sequence: u64) -> Bytes {
    let mut value = sequence.to_be_bytes().to_vec();
    value.resize(VALUE_BYTES, 7);
    value.into()
}

/// The sequence number of a complete [`value`].
pub fn sequence(value: &[u8]) -> Option<u64> {
    value
        .first_chunk()
        .filter(|_| value.len() == VALUE_BYTES)
        .map(|bytes| u64::from_be_bytes(*bytes))
}

/// A client that shares no socket with another.
pub enum Connection {
    Etcd(Etcd),
    Distkv(Client),
}

impl Connection {
    pub async fn put(&self, key: Bytes, value: Bytes) {
        let put = Operation::Put(key, value);
        let outcome = match self {
            Connection::Etcd(etcd) => etcd.call(0, put).await,
            Connection::Distkv(client) => client.call(0, put).await,
        };
        outcome.expect("the put succeeds");
    }

    /// Opens `count` watchers of a prefix. They are active when this returns.
    pub async fn watch(&self, prefix: &str, count: usize) -> Vec<Events> {
        match self {
            Connection::Etcd(etcd) => {
                vec![Events::Etcd(Box::new(etcd_calls::Watchers::open(etcd, prefix, count).await))]
            }
            Connection::Distkv(client) => {
                let open = |_| client.watch(WatchOptions::prefix(Bytes::from(prefix.to_owned())));
                let watches = join_all((0..count).map(open)).await;
                watches
                    .into_iter()
                    .map(|watch| Events::Distkv(watch.expect("the watch opens")))
                    .collect()
            }
        }
    }

    /// Prepares to take locks. For etcd, this grants the lease that they use.
    pub async fn locker(&self) -> Locker<'_> {
        match self {
            Connection::Etcd(etcd) => Locker::Etcd(etcd, etcd_calls::grant(etcd).await),
            Connection::Distkv(client) => Locker::Distkv(client),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Connection::Distkv(client) = self {
            client.close();
        }
    }
}

/// The events of one or more watchers.
pub enum Events {
    Etcd(Box<etcd_calls::Watchers>),
    Distkv(Watch),
}

impl Events {
    pub fn watchers(&self) -> usize {
        match self {
            Events::Etcd(watchers) => watchers.count,
            Events::Distkv(_) => 1,
        }
    }

    /// Waits for events, and passes on the watcher's number, the key and the value of each.
    pub async fn receive(
        &mut self,
        mut handle: impl FnMut(usize, &[u8], &[u8]),
    ) -> Result<(), String> {
        match self {
            Events::Etcd(watchers) => watchers.receive(handle).await,
            Events::Distkv(watch) => {
                let event = watch.recv().await.map_err(|error| error.to_string())?;
                handle(0, &event.key, event.value.as_deref().unwrap_or_default());
                Ok(())
            }
        }
    }
}

/// A client that takes locks.
pub enum Locker<'a> {
    Etcd(&'a Etcd, i64),
    Distkv(&'a Client),
}

impl<'a> Locker<'a> {
    pub async fn lock(&self, name: Bytes) -> LockGuard<'a> {
        match *self {
            Locker::Etcd(etcd, lease) => {
                LockGuard::Etcd(etcd, etcd_calls::lock(etcd, name, lease).await)
            }
            Locker::Distkv(client) => LockGuard::Distkv(
                client
                    .lock(name, TIMEOUT, Some(TIMEOUT), LockOptions::default())
                    .await
                    .expect("the lock is acquired"),
            ),
        }
    }
}

/// An acquired lock.
pub enum LockGuard<'a> {
    Etcd(&'a Etcd, Bytes),
    Distkv(Lock),
}

impl LockGuard<'_> {
    pub async fn release(self) {
        match self {
            LockGuard::Etcd(etcd, key) => etcd_calls::unlock(etcd, key).await,
            LockGuard::Distkv(lock) => assert!(lock.release().await.expect("the lock is released")),
        }
    }
}
