//! The queries and actions of operators. ADR 0029 gives the reasons for their design.
//!
//! - `gather` asks every member for its part of an answer, and notes what is missing.
//! - `usage`, `top`, `clients`, `leases` and `locks` each define a report, a node's part of it and how parts are merged.
//! - `quotas` lists the quotas.
//!
//! The contacted node has authorized and audited a request. Members trust its local requests.

pub(in crate::node) mod clients;
pub(in crate::node) mod gather;
pub(in crate::node) mod leases;
pub(in crate::node) mod locks;
pub(in crate::node) mod quotas;
pub(in crate::node) mod top;
pub(in crate::node) mod usage;

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::kv;
use crate::metadata::Change;
use crate::node::admin::access::commit_everywhere;
use crate::node::admin::ring_status::json;
use crate::node::context::Core;
use crate::rpc::message::{self, operate::Action};
use crate::types::{Error, Kind, NodeId, Result};

/// The most rows of a report.
const ROWS: usize = 1000;

pub(super) async fn serve(
    core: &Core,
    request: message::Operate,
    timeout: Duration,
) -> Result<message::Operated> {
    let unknown = || {
        Error::new(Kind::Unsupported, "this version does not support the request; upgrade the node")
    };
    let action = request.action.ok_or_else(unknown)?;
    let json = match request.local {
        true => local(core, action).await?,
        false => whole(core, action, timeout).await?,
    };
    Ok(message::Operated { json })
}

async fn whole(core: &Core, action: Action, timeout: Duration) -> Result<Bytes> {
    match action {
        Action::Usage(asked) => json(&usage::merged(core, asked, timeout).await?),
        Action::Sample(asked) => json(&top::merged(core, asked, timeout).await?),
        Action::Clients(asked) => json(&clients::merged(core, asked, timeout).await?),
        Action::Disconnect(name) => json(&clients::disconnect(core, name, timeout).await?),
        Action::Leases(asked) => json(&leases::merged(core, asked, timeout).await?),
        Action::RevokeLeases(asked) => json(&leases::revoke(&core.service, asked, timeout).await?),
        Action::Locks(asked) => json(&locks::merged(core, asked, timeout).await?),
        Action::BreakLock(asked) => json(&locks::release(&core.service, asked, timeout).await?),
        Action::Compact(node) | Action::Compaction(node) => {
            at_member(core, NodeId(node), action, timeout).await
        }
        Action::ListQuotas(_) => json(&quotas::list(core)),
        Action::RateQuota(message::SetRateQuota { user, per_second }) => json(
            &commit_everywhere(&core.cluster, &Change::RateQuota { user, per_second }, timeout)
                .await?,
        ),
        Action::SizeQuota(message::SetSizeQuota { prefix, bytes }) => {
            core.options.limits.check_prefix(&prefix)?;
            json(
                &commit_everywhere(
                    &core.cluster,
                    &Change::SizeQuota { prefix: prefix.into(), bytes },
                    timeout,
                )
                .await?,
            )
        }
        Action::BackupDone(created_ms) => {
            // A time in the future would silence the alert about old backups.
            let created_ms = created_ms.min(core.cluster.pool.time().now_ms());
            json(
                &core
                    .cluster
                    .decide(&Change::BackupDone { created_ms }, timeout)
                    .await
                    .map(drop)?,
            )
        }
        Action::RestorePrefix(_) => json(&()),
        Action::LeaseKeys(_) => local(core, action).await,
    }
}

async fn local(core: &Core, action: Action) -> Result<Bytes> {
    match action {
        Action::Usage(asked) => json(&usage::local(core, asked).await?),
        Action::Sample(asked) => json(&top::local(core, asked).await?),
        Action::Clients(asked) => json(&clients::local(&core.cluster, asked)),
        Action::Disconnect(name) => json(&clients::disconnect_local(&core.cluster, &name)),
        Action::Leases(asked) => json(&leases::local(core, &asked)),
        Action::LeaseKeys(asked) => json(&leases::local_keys(core, asked).await?),
        Action::Locks(asked) => json(&locks::local(core, asked).await?),
        Action::Compact(_) => {
            core.compaction.start();
            json(&core.compaction.status())
        }
        Action::Compaction(_) => json(&core.compaction.status()),
        _ => Err(Error::new(Kind::InvalidArgument, "the request has no local form")),
    }
}

/// One member's part of an answer.
fn at_member(
    core: &Core,
    node: NodeId,
    action: Action,
    timeout: Duration,
) -> BoxFuture<'_, Result<Bytes>> {
    let answer = async move {
        if node == core.cluster.node {
            let late = |_| {
                Err(Error::new(Kind::Timeout, "timed out collecting the report; raise the timeout"))
            };
            return tokio::time::timeout(timeout, local(core, action)).await.unwrap_or_else(late);
        }
        if !core.cluster.state().members.contains_key(&node) {
            return Err(Error::new(Kind::NotFound, "no such member").with("node", node));
        }
        let request = message::Operate { local: true, action: Some(action) };
        let reply =
            core.cluster.pool.node(node).call(request.into(), timeout).await.map_err(kv::ending)?;
        Ok(message::Operated::try_from(reply)?.json)
    };
    answer.boxed()
}

/// The number of rows for a requested limit.
fn rows(limit: u32) -> usize {
    ROWS.min(limit as usize)
}
