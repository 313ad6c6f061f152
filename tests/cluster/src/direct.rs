//! Queries one node's local replicas directly. A thin client cannot, because it routes to the leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kvcore::api::{Bytes, Consistency, Entry, Limits, NodeId, PartitionId, Result};
use kvcore_client::{AsyncClient, RoutingMode};
use kvcore_rpc::message::{Route, Routes};
use kvcore_rpc::{Certificates, Identity, Peer, Pool, Security};
use kvcore_types::{Clock, Entropy, Environment, Freshness};
use tokio::runtime::{Builder, Runtime};

use crate::reader::{READ_TIMEOUT, Reader};
use crate::tls::client_files;

const ROUTES_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to one node. Reads are linearizable and served by its own replicas; they are forwarded only for
/// partitions that it does not hold.
pub struct Direct {
    runtime: Runtime,
    pool: Pool,
    peer: Peer,
    client: AsyncClient,
}

/// The real clocks and randomness.
pub fn system_env() -> Environment {
    Environment { clock: Arc::new(System(Instant::now())), entropy: Arc::new(Random) }
}

impl Direct {
    /// Connects to `address` on the first request.
    pub fn to(address: &str) -> Direct {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let env = system_env();
        let limits = Limits::default();
        let tls = runtime.block_on(Certificates::load(&client_files(address), None)).unwrap();
        let guard = runtime.enter();
        let security = Security { tls, ..Security::default() };
        let pool = Pool::with_security(Identity::default(), None, &limits, env.clone(), security);
        drop(guard);
        let peer = pool.address_peer(address);
        let client = AsyncClient::new(RoutingMode::Here(peer.clone()), limits, env);
        Direct { runtime, pool, peer, client }
    }

    /// The node's view of each partition's replicas and leader.
    ///
    /// # Errors
    /// If the call fails.
    pub fn routes(&self) -> Result<Routes> {
        self.runtime.block_on(self.peer.call(Route {}.into(), ROUTES_TIMEOUT))?.try_into()
    }

    /// The partitions that this node reports leading, given its id.
    pub(crate) fn led_partitions(&self, node: NodeId) -> Result<BTreeSet<PartitionId>> {
        let routes = self.routes()?;
        let leaves = routes.leaves.iter().map(|leaf| (leaf.partition as u16, leaf.leader));
        let mut leaders: BTreeMap<_, _> = (0..).zip(routes.leaders).chain(leaves).collect();
        for mut id in routes.leaves.iter().map(|leaf| leaf.partition) {
            while id >= routes.partitions {
                id = (id - routes.partitions) / 2;
            }
            leaders.remove(&(id as u16));
        }
        let led = leaders.into_iter().filter(|(_, leader)| *leader == node.0);
        Ok(led.map(|(partition, _)| PartitionId(partition)).collect())
    }
}

impl Reader for Direct {
    fn read(&self, keys: Vec<Bytes>) -> Vec<Result<Option<Entry>>> {
        let freshness =
            Freshness { consistency: Consistency::Linearizable, nearest: true, tentative: false };
        let get = |key| {
            let client = self.client.clone();
            self.runtime.spawn(async move { client.get(key, freshness, READ_TIMEOUT).await })
        };
        let gets: Vec<_> = keys.into_iter().map(get).collect();
        let found = gets.into_iter().map(|get| self.runtime.block_on(get).unwrap());
        let entry = |found: kvcore_client::Found| {
            let (value, revision) = found.value?;
            Some(Entry { value, revision, consistency: found.consistency })
        };
        found.map(|found| found.map(entry)).collect()
    }
}

impl Drop for Direct {
    fn drop(&mut self) {
        self.runtime.block_on(self.pool.close());
    }
}

#[derive(Debug)]
struct System(Instant);

#[derive(Debug)]
struct Random;

impl Clock for System {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
    }
}

impl Entropy for Random {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}
