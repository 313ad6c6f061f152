//! Cluster administration methods of `Client`: status, membership, rebalancing and upgrades.

use kvcore_node::{
    HealthReport, MemberStatus, Newcomer, Plan, Report, RingStatus, Status, UpgradeStatus,
};
use kvcore_rpc::message::{self, manage};
use kvcore_types::config::{Rescale, Retune, Tuning, weight_milli};
use kvcore_types::{Error, Kind, NodeId, PartitionId, Result};

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Returns the status of the responding node and its cluster. For a shared store, that is the directory's node.
    ///
    /// # Errors
    /// `Unavailable`, `Closed`, `Cancelled`.
    pub fn status(&self) -> Op<Status> {
        if !self.is_shared_store() {
            return self.report(false, |report| Ok(report.status));
        }
        let timeout = self.default_timeout();
        self.start(move |client| async move {
            let response =
                client.call_endpoint(message::Describe::default().into(), timeout).await?;
            Ok(kvcore_node::parse::<Report>(&message::Described::try_from(response)?.json)?.status)
        })
    }

    /// The members of the cluster.
    ///
    /// # Errors
    /// As [`status`](Client::status).
    pub fn members(&self) -> Op<Vec<MemberStatus>> {
        self.report(false, |report| Ok(report.members))
    }

    /// Returns replicas and leaders per node, and the replica moves in progress.
    ///
    /// # Errors
    /// As [`status`](Client::status).
    pub fn ring(&self) -> Op<RingStatus> {
        self.report(true, |report| {
            report.ring.ok_or_else(|| Error::internal("the node's report lacks the ring status"))
        })
    }

    /// Returns the rebalance plan, assuming that the given nodes join and leave. Changes nothing.
    ///
    /// # Errors
    /// `NotFound` for a node that is not a member, `InvalidArgument` for a weight out of range or if no node
    /// would remain; as [`status`](Client::status).
    pub fn plan(
        &self,
        with: Vec<Newcomer>,
        without: Vec<NodeId>,
        options: CallOptions,
    ) -> Op<Plan> {
        self.request_plan(with, without, None, &options, |planned| {
            kvcore_node::parse(&planned.json)
        })
    }

    pub(in crate::api) fn request_plan<T: Send + 'static>(
        &self,
        with: Vec<Newcomer>,
        without: Vec<NodeId>,
        change: Option<Rescale>,
        options: &CallOptions,
        parse: fn(message::Planned) -> Result<T>,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        let newcomer = |member: Newcomer| {
            let weight_milli = weight_milli(member.weight)?;
            Ok(message::Newcomer { weight_milli, zone: member.zone.unwrap_or_default() })
        };
        let with: Result<Vec<_>> = with.into_iter().map(newcomer).collect();
        let without = without.into_iter().map(|node| node.0).collect();
        self.start(move |client| async move {
            let request = message::Plan { with: with?, without, rescale: change.map(Into::into) };
            parse(client.request(request.into(), timeout).await?.try_into()?)
        })
    }

    /// Decommissions a member: its replicas move to other nodes, then it is removed and stops. Completes when
    /// the request is committed; [`ring`](Client::ring) shows progress. Idempotent.
    ///
    /// # Errors
    /// `NotFound`; `InvalidArgument` if no node would remain to hold its replicas, or if it is needed while
    /// others are down; `Unavailable`, `Timeout`, `Closed`, `Cancelled`.
    pub fn leave(&self, node: NodeId, options: CallOptions) -> Op<()> {
        self.manage(manage::Action::Leave(message::Leave { node: node.0 }), &options)
    }

    /// Cancels a member's [`leave`](Client::leave), so that it stays and gets its share of the replicas back. Does nothing
    /// if it is not leaving.
    ///
    /// # Errors
    /// `NotFound` if it has already left; `Unavailable`, `Timeout`, `Closed`, `Cancelled`.
    pub fn cancel_leave(&self, node: NodeId, options: CallOptions) -> Op<()> {
        self.manage(manage::Action::CancelLeave(message::Leave { node: node.0 }), &options)
    }

    /// Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
    ///
    /// # Errors
    /// `NotFound`; `InvalidArgument` if the node is up, if it has the last copy of any data, or if a partition
    /// would lose its quorum, unless `force` is set; as [`leave`](Client::leave).
    pub fn remove(&self, node: NodeId, force: bool, options: CallOptions) -> Op<()> {
        self.manage(manage::Action::Remove(message::Remove { node: node.0, force }), &options)
    }

    /// Transfers a partition's leadership to another replica, as long as leaders stay balanced, and near their quorum or
    /// in `leader_zone`. Completes when the request is committed; the transfer follows once the target has caught up.
    ///
    /// # Errors
    /// `NotFound` if there is no such partition or the node does not hold it; as [`leave`](Client::leave).
    pub fn transfer(&self, partition: PartitionId, node: NodeId, options: CallOptions) -> Op<()> {
        let transfer = message::Transfer { partition: partition.0.into(), node: node.0 };
        self.manage(manage::Action::Transfer(transfer), &options)
    }

    /// Changes the settings for rebalancing and dead node detection, and returns the resulting settings.
    ///
    /// # Errors
    /// `InvalidArgument` naming a setting out of range; as [`leave`](Client::leave).
    pub fn tune(&self, change: Retune, options: CallOptions) -> Op<Tuning> {
        let tune = message::Tune {
            moves_per_node: change.moves_per_node,
            move_rate: change.move_rate,
            paused: change.paused,
            dead_node_timeout_ms: change.dead_node_timeout_ms,
            max_dead_milli: change.max_dead_milli,
        };
        self.manage_with(manage::Action::Tune(tune), &options, |reply| {
            kvcore_node::parse(&reply.tuning)
        })
    }

    /// Returns the cluster's problems, one sentence each. Empty if every member responds and every replica is up to
    /// date. `Ok` only means that the check ran; [`require_healthy`](Client::require_healthy) fails instead.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    pub fn health(&self, options: CallOptions) -> Op<Vec<String>> {
        self.check(None, &options, |checked| Ok(checked.problems))
    }

    /// Succeeds only if the cluster is healthy. Warnings do not count.
    ///
    /// # Errors
    /// `Unavailable` with the problems that [`health`](Client::health) finds; as [`ring`](Client::ring).
    pub fn require_healthy(&self, options: CallOptions) -> Op<()> {
        self.check(None, &options, |checked| {
            require_no_problems(&checked, "the cluster is not healthy")
        })
    }

    /// As [`health`](Client::health), with warnings, the clock skew and the age of the last backup.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    pub fn health_report(&self, options: CallOptions) -> Op<HealthReport> {
        self.check(None, &options, |checked| Ok(checked.into()))
    }

    /// Returns the reasons why a member must not be stopped now, one sentence each. Empty if every group keeps a quorum
    /// without it, and no two members depend on it as their only relay. `Ok` only means that the check ran;
    /// [`require_ok_to_stop`](Client::require_ok_to_stop) fails instead.
    ///
    /// # Errors
    /// `NotFound`; as [`ring`](Client::ring).
    pub fn ok_to_stop(&self, node: NodeId, options: CallOptions) -> Op<Vec<String>> {
        self.check(Some(node.0), &options, |checked| Ok(checked.problems))
    }

    /// As [`ok_to_stop`](Client::ok_to_stop), with the warnings about that member. Some keep it from starting again.
    ///
    /// # Errors
    /// `NotFound`; as [`ring`](Client::ring).
    pub fn ok_to_stop_report(&self, node: NodeId, options: CallOptions) -> Op<HealthReport> {
        self.check(Some(node.0), &options, |checked| Ok(checked.into()))
    }

    /// Succeeds only if a member may be stopped now.
    ///
    /// # Errors
    /// `Unavailable` with the reasons that [`ok_to_stop`](Client::ok_to_stop) finds; `NotFound`; as [`ring`](Client::ring).
    pub fn require_ok_to_stop(&self, node: NodeId, options: CallOptions) -> Op<()> {
        self.check(Some(node.0), &options, |checked| {
            require_no_problems(&checked, "the node must not stop now")
        })
    }

    fn check<T: Send + 'static>(
        &self,
        without: Option<u64>,
        options: &CallOptions,
        extract: fn(message::Checked) -> Result<T>,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            let response = client.request(message::Check { without }.into(), timeout).await?;
            message::Checked::try_from(response).and_then(extract)
        })
    }

    /// The cluster's feature level, and the levels that its members support.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    pub fn upgrade_status(&self, options: CallOptions) -> Op<UpgradeStatus> {
        self.upgrade(false, &options, |status| status)
    }

    /// Raises the feature level to the highest that the nodes support. Older versions can then neither join nor open
    /// the data. Calling it again changes nothing.
    ///
    /// # Errors
    /// `InvalidArgument` while a member runs an older version, `Unavailable` while one is down; as [`ring`](Client::ring).
    pub fn finalize_upgrade(&self, options: CallOptions) -> Op<()> {
        self.upgrade(true, &options, drop)
    }

    fn upgrade<T: Send + 'static>(
        &self,
        finalize: bool,
        options: &CallOptions,
        extract: fn(UpgradeStatus) -> T,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            let response = client.request(message::Upgrade { finalize }.into(), timeout).await?;
            let status: UpgradeStatus =
                kvcore_node::parse(&message::Upgraded::try_from(response)?.json)?;
            if finalize {
                status.check_finalized()?;
            }
            Ok(extract(status))
        })
    }

    pub(in crate::api) fn manage(&self, action: manage::Action, options: &CallOptions) -> Op<()> {
        self.manage_with(action, options, |_| Ok(()))
    }

    pub(super) fn manage_with<T: Send + 'static>(
        &self,
        action: manage::Action,
        options: &CallOptions,
        extract: fn(message::Managed) -> Result<T>,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            let manage = message::Manage { action: Some(action) };
            extract(client.request(manage.into(), timeout).await?.try_into()?)
        })
    }

    fn report<T: Send + 'static>(&self, ring: bool, extract: fn(Report) -> Result<T>) -> Op<T> {
        let timeout = self.default_timeout();
        self.start(move |client| async move {
            let request = message::Describe { ring, scaling: false };
            let response = client.request(request.into(), timeout).await?;
            extract(kvcore_node::parse(&message::Described::try_from(response)?.json)?)
        })
    }
}

/// Turns the problems of a check into an error.
fn require_no_problems(checked: &message::Checked, failure: &str) -> Result<()> {
    match checked.problems.is_empty() {
        true => Ok(()),
        false => Err(Error::new(Kind::Unavailable, failure).because(checked.problems.join("; "))),
    }
}
