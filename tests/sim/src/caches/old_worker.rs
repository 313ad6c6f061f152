//! A worker of 0.4.0 holds a lease without being a member, so a restarting node does not wait to hear from it.

use std::time::Duration;

use kvcore::api::{Bytes, Consistency, Error, Kind, Limits, PartitionId, Result};
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_rpc::{Identity, Pool, convert};

use super::TIMEOUT;
use crate::machine;

/// Registers a key for a new lease at its leader. Returns the simulated time until which the key may be served from a cache.
pub(super) fn cache(leader: &str, partition: PartitionId, key: Bytes) -> Result<Duration> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let env = cluster::system_env();
        let pool = Pool::new(Identity::default(), None, &Limits::default(), env);
        let peer = pool.address_peer(leader);
        let call = async |execute: message::Execute| -> Result<message::Executed> {
            peer.call(execute.into(), 10 * TIMEOUT).await?.try_into()
        };
        let asked = machine::elapsed();
        let request =
            message::RenewCacheLease { partition: partition.0.into(), ..Default::default() };
        let granted = call(convert::coordinate(Step::RenewCacheLease(request)).into()).await?;
        let Some(executed::Result::CacheLease(lease)) = granted.result else {
            return Err(Error::new(Kind::Unavailable, "no lease was granted"));
        };
        let get = message::Get { key, consistency: Consistency::Lease.number(), nearest: false };
        let get =
            message::Execute { cache_lease: lease.lease, ..execute::Operation::Get(get).into() };
        let is_registered = call(get).await?.cache_us.first().is_some_and(|time| *time > 0);
        pool.close().await;
        Ok(asked + Duration::from_micros(if is_registered { lease.duration_us } else { 0 }))
    })
}
