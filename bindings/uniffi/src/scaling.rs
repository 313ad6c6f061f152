//! Operations and records for partition splits and the replication factor.

use std::sync::Arc;

use kvcore::api;

use crate::call::{Cancel, call};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::many::{Change, Changed, Read};
use crate::number::given_if_any;
use crate::options::{CallOptions, node_id, partition_id};
use crate::record::record;
use crate::ring::{Newcomer, Plan};

record! {
    /// The cluster's settings for replication and splits.
    pub struct Scaling from api::Scaling {
        /// Replicas of each partition, given enough nodes: 1 to 9.
        pub replication_factor: i64,
        /// Whether partitions split automatically.
        pub auto_split: bool,
        /// The stored bytes above which a partition splits automatically: 1 MiB to 1 TiB.
        pub split_size: i64,
    }
}

record! {
    /// The partitions and their splits, as the responding node sees them.
    pub struct ScalingStatus from api::ScalingStatus {
        /// The number of partitions that the cluster was created with.
        pub roots: i64,
        /// The current settings.
        pub settings: Scaling,
        /// The partitions, in token order.
        pub partitions: Vec<PartitionStatus>,
        /// The running splits, and then the waiting ones.
        pub splits: Vec<SplitStatus>,
    }
}

record! {
    /// One partition and its load.
    pub struct PartitionStatus from api::PartitionStatus {
        /// Its number.
        pub partition: i64,
        /// The root partition that it is, or is a part of.
        pub root: i64,
        /// Its fraction of the token space.
        pub share: f64,
        /// Its leader's id. None if no leader has answered; its load is then unknown.
        pub leader: Option<String>,
        /// The ids of the nodes with a replica.
        pub nodes: Vec<String>,
        /// Approximate stored bytes of one replica, without recent writes.
        pub bytes: i64,
        /// Recent operations per second at its leader.
        pub requests_per_second: i64,
        /// Whether it gets at least 200 operations per second, and more than twice its share of all.
        pub hot: bool,
    }
}

record! {
    /// A running or waiting split.
    pub struct SplitStatus from api::SplitStatus {
        /// The partition.
        pub partition: i64,
        /// The two partitions that replace it.
        pub into: Vec<i64>,
        /// `waiting`, `copying`, or `finishing` once the new partitions serve requests.
        pub stage: String,
        /// Why it has not begun; None if it has, or is about to.
        pub waiting_for: Option<String>,
        /// Approximate stored bytes of the partition.
        pub bytes: i64,
        /// Uncompressed bytes that its leader has copied.
        pub copied: i64,
    }
}

record! {
    /// A rebalance plan with the splits that it assumes.
    pub struct ScalingPlan from api::ScalingPlan {
        /// The moves after the splits.
        pub plan: Plan,
        /// The splits that have not begun, parents before their children.
        pub splits: Vec<PlannedSplit>,
    }
}

record! {
    /// A planned split.
    pub struct PlannedSplit from api::PlannedSplit {
        /// The partition.
        pub partition: i64,
        /// The two partitions that replace it.
        pub into: Vec<i64>,
        /// `requested`, `size`, or `nodes` for the number of nodes.
        pub reason: String,
        /// Approximate bytes that each of its nodes copies.
        pub bytes: i64,
    }
}

/// A partial update of [`Scaling`]. Fields that are None keep their value.
#[derive(Clone, Debug, uniffi::Record)]
pub struct ScalingChange {
    /// 1 to 9.
    #[uniffi(default = None)]
    pub replication_factor: Option<i64>,
    /// Whether partitions split automatically.
    #[uniffi(default = None)]
    pub auto_split: Option<bool>,
    /// 1 MiB to 1 TiB.
    #[uniffi(default = None)]
    pub split_size: Option<i64>,
}

impl ScalingChange {
    /// Converts the settings to the core's types. The core checks their ranges.
    fn rescale(self) -> api::Result<api::Rescale> {
        let mut change = api::Rescale::default();
        change.replication_factor = given_if_any("replication_factor", self.replication_factor)?;
        change.auto_split = self.auto_split;
        change.split_size = given_if_any("split_size", self.split_size)?;
        Ok(change)
    }
}

#[uniffi::export]
impl ClientHandle {
    /// The scaling settings, each partition with its load, and the running and waiting splits.
    #[uniffi::method(default(cancel = None))]
    pub async fn scaling(
        &self,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<ScalingStatus, CallError> {
        Ok(call(cancel, || Ok(self.client.scaling(options.options()?))).await?.into())
    }

    /// Changes the replication factor or the settings for splits, and returns the resulting settings.
    #[uniffi::method(default(cancel = None))]
    pub async fn rescale(
        &self,
        change: ScalingChange,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Scaling, CallError> {
        let rescale = || Ok(self.client.rescale(change.rescale()?, options.options()?));
        Ok(call(cancel, rescale).await?.into())
    }

    /// Splits a partition in two. Completes when the request is committed.
    #[uniffi::method(default(cancel = None))]
    pub async fn split(
        &self,
        partition: i64,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        call(cancel, || Ok(self.client.split(partition_id(partition)?, options.options()?))).await
    }

    /// Like `plan`, but also assumes these settings, and lists the splits that precede the moves.
    #[uniffi::method(default(cancel = None))]
    pub async fn plan_scaling(
        &self,
        with_nodes: Vec<Newcomer>,
        without_nodes: Vec<String>,
        change: ScalingChange,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<ScalingPlan, CallError> {
        let with = with_nodes.into_iter().map(Into::into).collect();
        let plan = || {
            let without =
                without_nodes.iter().map(|node| node_id(node)).collect::<Result<_, _>>()?;
            Ok(self.client.plan_scaling(with, without, change.rescale()?, options.options()?))
        };
        Ok(call(cancel, plan).await?.into())
    }

    /// Like `get_many`, but only the keys of one current partition are read at one moment.
    #[uniffi::method(default(cancel = None))]
    pub async fn get_many_by_partition(
        &self,
        keys: Vec<Vec<u8>>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Read>, CallError> {
        let keys = keys.into_iter().map(Into::into).collect();
        let read = || Ok(self.client.get_many_by_partition(keys, options.options()?));
        Ok(call(cancel, read).await?.into_iter().map(Read::from).collect())
    }

    /// Like `batch`, but only the changes to one current partition are atomic.
    #[uniffi::method(default(cancel = None))]
    pub async fn batch_by_partition(
        &self,
        changes: Vec<Change>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Changed>, CallError> {
        let changes = changes.into_iter().map(Into::into).collect();
        let write = || Ok(self.client.batch_by_partition(changes, options.options()?));
        Ok(call(cancel, write).await?.into_iter().map(Changed::from).collect())
    }
}
