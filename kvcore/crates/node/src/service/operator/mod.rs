//! The queries and actions of operators. ADR 0029 gives the reasons for their design.
//!
//! - `gather` collects each member's part of a report, and records what is missing.
//! - `usage`, `top`, `clients`, `leases` and `locks` each define a report, a node's part of it and how parts are merged.
//! - `quotas` lists the quotas, and sets those on sizes.
//! - `recover` ends a cluster that has lost a quorum.
//!
//! The contacted node has authorized and audited a request. Members trust its local requests.

pub(crate) mod clients;
pub(crate) mod gather;
pub(crate) mod leases;
pub(crate) mod locks;
pub(crate) mod quotas;
pub(crate) mod recover;
pub(crate) mod top;
pub(crate) mod usage;

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_rpc::message::{self, operate::Action};
use kvcore_state::metadata::Change;
use kvcore_types::{Error, Kind, NodeId, Result};

use super::forwarding;
use crate::admin::access::commit_everywhere;
use crate::admin::ring_status::json;
use crate::context::Core;

/// Maximum rows in a report.
const MAX_ROWS: usize = 1000;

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
        false => cluster_wide(core, action, timeout).await?,
    };
    Ok(message::Operated { json })
}

async fn cluster_wide(core: &Core, action: Action, timeout: Duration) -> Result<Bytes> {
    match action {
        Action::Usage(request) => json(&usage::merged(core, request, timeout).await?),
        Action::Sample(request) => json(&top::merged(core, request, timeout).await?),
        Action::Clients(request) => json(&clients::merged(core, request, timeout).await?),
        Action::Disconnect(name) => json(&clients::disconnect(core, name, timeout).await?),
        Action::Leases(request) => json(&leases::merged(core, request, timeout).await?),
        Action::RevokeLeases(request) => {
            json(&leases::revoke(&core.service, request, timeout).await?)
        }
        Action::Locks(request) => json(&locks::merged(core, request, timeout).await?),
        Action::BreakLock(request) => json(&locks::release(&core.service, request, timeout).await?),
        Action::Compact(node) | Action::Compaction(node) => {
            query_member(core, NodeId(node), action, timeout).await
        }
        Action::ListQuotas(_) => json(&quotas::list(core)),
        Action::RateQuota(message::SetRateQuota { user, per_second }) => {
            let change = Change::RateQuota { user, per_second };
            json(&commit_everywhere(&core.cluster, &change, timeout).await?)
        }
        Action::SizeQuota(request) => json(&quotas::set_size(core, request, timeout).await?),
        Action::EvictingQuota(request) => {
            json(&quotas::set_evicting(core, request, timeout).await?)
        }
        Action::BackupDone(created_ms) => {
            // A time in the future would silence the alert about old backups.
            let created_ms = created_ms.min(core.cluster.pool.time().now_ms());
            core.cluster.propose(&Change::BackupDone { created_ms }, timeout).await?;
            json(&())
        }
        Action::RestorePrefix(_) => json(&serde_json::json!({
            "cluster": core.cluster.id.to_string(),
            "cluster_name": core.options.cluster_name,
        })),
        Action::Recover(_) => recover::run(core, timeout).boxed().await,
        Action::LeaseKeys(_) | Action::RecoverStep(_) => local(core, action).await,
    }
}

async fn local(core: &Core, action: Action) -> Result<Bytes> {
    match action {
        Action::Usage(request) => json(&usage::local(core, request).await?),
        Action::Sample(request) => json(&top::local(core, request).await?),
        Action::Clients(request) => json(&clients::local(&core.cluster, request)),
        Action::Disconnect(name) => json(&clients::disconnect_local(&core.cluster, &name)),
        Action::Leases(request) => json(&leases::local(core, &request)),
        Action::LeaseKeys(request) => json(&leases::local_keys(core, request).await?),
        Action::Locks(request) => json(&locks::local(core, request).await?),
        Action::Compact(_) => {
            core.compaction.start();
            json(&core.compaction.status())
        }
        Action::Compaction(_) => json(&core.compaction.status()),
        Action::RecoverStep(step) => recover::survivor::serve(core, &step).boxed().await,
        _ => Err(Error::invalid_argument("the request has no local form")),
    }
}

/// Fetches one member's part of a report.
fn query_member(
    core: &Core,
    node: NodeId,
    action: Action,
    timeout: Duration,
) -> BoxFuture<'_, Result<Bytes>> {
    let answer = async move {
        if node == core.cluster.node {
            let timed_out = |_| {
                Err(Error::new(Kind::Timeout, "timed out collecting the report; raise the timeout"))
            };
            return tokio::time::timeout(timeout, local(core, action))
                .await
                .unwrap_or_else(timed_out);
        }
        if !core.cluster.state().members.contains_key(&node) {
            return Err(Error::new(Kind::NotFound, "no such member").with("node", node));
        }
        let request = message::Operate { local: true, action: Some(action) };
        let reply = core.cluster.pool.node(node).call(request.into(), timeout).await;
        let reply = reply.map_err(forwarding::closed_to_unavailable)?;
        Ok(message::Operated::try_from(reply)?.json)
    };
    answer.boxed()
}

/// The number of rows for a requested limit.
fn rows(limit: u32) -> usize {
    MAX_ROWS.min(limit as usize)
}
