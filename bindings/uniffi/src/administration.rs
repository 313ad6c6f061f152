//! Status and cluster administration operations.

use std::sync::Arc;

use crate::call::{Cancel, call};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::options::{CallOptions, node_id, partition_id};
use crate::ring::{Newcomer, Plan, Ring, Tuning, TuningChange};
use crate::status::{Member, Status};

#[uniffi::export]
impl ClientHandle {
    /// What the node that answers knows of itself and its cluster.
    #[uniffi::method(default(cancel = None))]
    pub async fn status(&self, cancel: Option<Arc<Cancel>>) -> Result<Status, CallError> {
        Ok(call(cancel, || Ok(self.client.status())).await?.into())
    }

    /// The members of the cluster, as the node that answers sees them.
    #[uniffi::method(default(cancel = None))]
    pub async fn members(&self, cancel: Option<Arc<Cancel>>) -> Result<Vec<Member>, CallError> {
        let members = call(cancel, || Ok(self.client.members())).await?;
        Ok(members.into_iter().map(Member::from).collect())
    }

    /// Who holds and leads how much, and the moves under way, as the node that answers sees it.
    #[uniffi::method(default(cancel = None))]
    pub async fn ring(&self, cancel: Option<Arc<Cancel>>) -> Result<Ring, CallError> {
        Ok(call(cancel, || Ok(self.client.ring())).await?.into())
    }

    /// Which moves are to come; or would be, if these newcomers came and those members left. Changes nothing.
    #[uniffi::method(default(cancel = None))]
    pub async fn plan(
        &self,
        with_nodes: Vec<Newcomer>,
        without_nodes: Vec<String>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Plan, CallError> {
        let with = with_nodes.into_iter().map(Into::into).collect();
        let plan = || {
            let without =
                without_nodes.iter().map(|node| node_id(node)).collect::<Result<_, _>>()?;
            Ok(self.client.plan(with, without, options.options()?))
        };
        Ok(call(cancel, plan).await?.into())
    }

    /// Has a member leave: its replicas go to others, then it is removed. Ends once that is decided.
    #[uniffi::method(default(cancel = None))]
    pub async fn leave(
        &self,
        node: String,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        call(cancel, || Ok(self.client.leave(node_id(&node)?, options.options()?))).await
    }

    /// Removes a member that will not come back; others get its replicas. Refused, unless `force` is set, for a node
    /// that is up, and where the last copy of something or a majority would be lost.
    #[uniffi::method(default(cancel = None))]
    pub async fn remove(
        &self,
        node: String,
        force: bool,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        call(cancel, || Ok(self.client.remove(node_id(&node)?, force, options.options()?))).await
    }

    /// Has a partition, counted from 0, led by another one of the nodes that hold it. Ends once that is decided.
    #[uniffi::method(default(cancel = None))]
    pub async fn transfer(
        &self,
        partition: i64,
        node: String,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        let transfer = || {
            let (partition, node) = (partition_id(partition)?, node_id(&node)?);
            Ok(self.client.transfer(partition, node, options.options()?))
        };
        call(cancel, transfer).await
    }

    /// Raises the feature level, after all nodes were upgraded. Older versions can then neither join nor open the data.
    #[uniffi::method(default(cancel = None))]
    pub async fn finalize_upgrade(
        &self,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        call(cancel, || Ok(self.client.finalize_upgrade(options.options()?))).await
    }

    /// Changes how eagerly the cluster moves replicas and what it takes for dead, as far as it is told; what it is then.
    #[uniffi::method(default(cancel = None))]
    pub async fn tune(
        &self,
        change: TuningChange,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Tuning, CallError> {
        let tune = || Ok(self.client.tune(change.retune()?, options.options()?));
        Ok(call(cancel, tune).await?.into())
    }
}
