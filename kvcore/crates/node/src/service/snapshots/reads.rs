//! Serves a read of a snapshot. It waits for no lock and needs no quorum.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_types::{Consistency, Error, MemoryPermit, NodeId, Result};

use super::forward;
use crate::context::Core;
use crate::service::coordination;
use crate::service::reads::{page, page_bytes, span, value, values};

const LEVEL: Consistency = Consistency::Linearizable;

/// Reads the view that the request names, or forwards the request to its node.
pub(in crate::service) async fn run(
    core: &Core,
    execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    let Core { cluster, host, backups, options, .. } = core;
    let named = **convert::required(execute.snapshot.as_ref(), "snapshot")?;
    if named.node != cluster.node.0 && execute.hops == 0 {
        let forwarded = message::Execute { hops: 1, ..execute };
        return forward(cluster, NodeId(named.node), forwarded.into(), timeout).await?.try_into();
    }
    let view = backups.of_snapshot(named.cut, convert::partition_id(named.partition))?;
    let result = match execute.operation {
        Some(execute::Operation::Get(get)) => {
            options.limits.check_key(&get.key)?;
            let found = host.reads.lookups.read(move || view.get(&get.key)).await?;
            executed::Result::Value(value(found, LEVEL))
        }
        Some(execute::Operation::GetMany(many)) => {
            options.limits.check_keys(&many.keys)?;
            let read = move || values(|key| view.get(key), &many.keys, LEVEL);
            executed::Result::Values(message::Values {
                values: host.reads.lookups.read(read).await?,
            })
        }
        Some(execute::Operation::Scan(scan)) => {
            let span = span(&scan);
            let requested_bytes = span.bytes;
            let found = host.reads.scans.read(move || view.page(&span)).await?;
            let page = page(found, scan.count_only, LEVEL);
            // The first pair may exceed the requested size.
            permit.grow(page_bytes(&page).saturating_sub(requested_bytes))?;
            executed::Result::Page(page)
        }
        Some(execute::Operation::Coordinate(message::Coordinate {
            step: Some(Step::ReadTtls(read)),
        })) => {
            options.limits.check_keys(&read.keys)?;
            let reader = view.clone();
            let expiries = move || read.keys.iter().map(|key| reader.expiry(key)).collect();
            let found = host.reads.lookups.read(expiries).await?;
            coordination::ttls(&core.service, found, |deadline| view.time_until(deadline), LEVEL)
                .await?
        }
        _ => return Err(Error::invalid_argument("a snapshot can only be read")),
    };
    Ok(cluster.executed(Some(result)))
}
