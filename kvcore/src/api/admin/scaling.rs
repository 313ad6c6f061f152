//! The methods of `Client` for splits and the replication factor.

use bytes::Bytes;

use crate::api::client::{Changed, Client, Entry};
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::client::Grouping;
use crate::node::{self, Newcomer, ScalingPlan, ScalingStatus};
use crate::rpc::message::{self, manage};
use crate::types::config::{Rescale, Scaling};
use crate::types::expiry::Expiry;
use crate::types::{Change, Error, Kind, NodeId, PartitionId, Result};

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
            node::parse(require_field(&described.scaling)?)
        })
    }

    /// Changes the replication factor or the settings for splits, and returns the resulting settings. Replicas are then
    /// added or removed one at a time; [`ring`](Client::ring) shows progress.
    ///
    /// # Errors
    /// `InvalidArgument` naming a setting out of range, or for a lower factor while a node is down; `Unsupported` below feature level 6; as [`leave`](Client::leave).
    pub fn rescale(&self, change: Rescale, options: CallOptions) -> Op<Scaling> {
        let action = manage::Action::Rescale(change.into());
        self.manage_with(action, &options, |reply| node::parse(require_field(&reply.scaling)?))
    }

    /// Requests a split of a partition. Completes when the request is committed; [`scaling`](Client::scaling) shows
    /// progress. A partition that has split already is left as it is. Partitions cannot be merged again.
    ///
    /// # Errors
    /// `NotFound`; `InvalidArgument` at the limits of splitting; `Unsupported` below feature level 6; as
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
        self.request_plan(with, without, change, &options, |planned, changed| {
            let splits = match planned.splits.is_empty() && !changed {
                true => Vec::new(),
                false => node::parse(require_field(&planned.splits)?)?,
            };
            Ok(ScalingPlan { plan: node::parse(&planned.json)?, splits, blocked: planned.blocked })
        })
    }

    /// As [`batch`](Client::batch), but only the changes to one current partition are atomic. After a split, this
    /// avoids a transaction.
    ///
    /// # Errors
    /// As [`batch`](Client::batch).
    pub fn batch_by_partition(
        &self,
        changes: Vec<Change>,
        options: CallOptions,
    ) -> Op<Vec<Result<Changed>>> {
        self.batch_by(Grouping::Leaf, changes, Expiry::Never, options)
    }

    /// As [`get_many`](Client::get_many), but only the keys of one current partition are read from one point-in-time
    /// view. After a split, this avoids validating the reads.
    ///
    /// # Errors
    /// As [`get_many`](Client::get_many).
    pub fn get_many_by_partition(
        &self,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        self.get_many_by(Grouping::Leaf, keys, options)
    }
}

/// Rejects a response field that an older node left empty.
fn require_field(json: &[u8]) -> Result<&[u8]> {
    match json.is_empty() {
        true => Err(Error::new(Kind::Unsupported, "the node does not support splits; upgrade it")),
        false => Ok(json),
    }
}
