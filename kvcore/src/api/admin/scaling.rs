//! The methods of `Client` for splits and the replication factor.

use kvcore_node::{Newcomer, ScalingPlan, ScalingStatus};
use kvcore_rpc::message::{self, manage};
use kvcore_types::config::{Rescale, Scaling};
use kvcore_types::{NodeId, PartitionId};

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Returns each partition with its load, the running and queued splits, and the settings.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    pub fn scaling(&self, options: CallOptions) -> Op<ScalingStatus> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            let request = message::Describe { scaling: true, ..Default::default() };
            let described =
                message::Described::try_from(client.request(request.into(), timeout).await?)?;
            kvcore_node::parse(&described.scaling)
        })
    }

    /// Changes the replication factor or the settings for splits, and returns the resulting settings. Replicas are then
    /// added or removed one at a time; [`ring`](Client::ring) shows progress.
    ///
    /// # Errors
    /// `InvalidArgument` naming a setting out of range, or for a lower factor while a node is down; as [`leave`](Client::leave).
    pub fn rescale(&self, change: Rescale, options: CallOptions) -> Op<Scaling> {
        let action = manage::Action::Rescale(change.into());
        self.manage_with(action, &options, |reply| kvcore_node::parse(&reply.scaling))
    }

    /// Requests a split of a partition. Completes when the request is committed; [`scaling`](Client::scaling) shows
    /// progress. A partition that has split already is left as it is. Partitions cannot be merged again.
    ///
    /// # Errors
    /// `NotFound`; `InvalidArgument` at the limits of splitting; as
    /// [`leave`](Client::leave).
    pub fn split(&self, partition: PartitionId, options: CallOptions) -> Op<()> {
        let split = message::Split { partition: partition.0.into() };
        self.manage(manage::Action::Split(split), &options)
    }

    /// As [`plan`](Client::plan), assuming these settings too, and with the splits that come before the moves.
    ///
    /// # Errors
    /// As [`plan`](Client::plan) and [`rescale`](Client::rescale).
    pub fn plan_scaling(
        &self,
        with: Vec<Newcomer>,
        without: Vec<NodeId>,
        change: Rescale,
        options: CallOptions,
    ) -> Op<ScalingPlan> {
        let change = Some(change).filter(|change| *change != Rescale::default());
        self.request_plan(with, without, change, &options, ScalingPlan::from_reply)
    }
}
