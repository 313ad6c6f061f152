//! `Client` methods for diagnosing and mitigating incidents.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::Misuse;
use kvcore_node::{
    ClientList, CompactionStatus, Disconnected, LeaseList, LockList, QuotaList, RecoveryReport,
    Top, Usage,
};
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, operate::Action};
use kvcore_types::NodeId;
use kvcore_types::expiry::{Fence, LeaseId};
use serde::de::DeserializeOwned;

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Keys and bytes under a prefix, by sub-prefix up to the next `separator`. Large amounts are estimated. Like the
    /// other reports, it has up to `limit` rows and at most 1,000, and indicates whether it is incomplete.
    ///
    /// # Errors
    /// `PermissionDenied` without the admin role; as [`ring`](Client::ring).
    pub fn usage(
        &self,
        prefix: Bytes,
        separator: u8,
        limit: u32,
        options: CallOptions,
    ) -> Op<Usage> {
        let request = message::MeasureUsage { prefix, separator: separator.into(), limit };
        self.operate(Action::Usage(request), &options)
    }

    /// Samples the operations on all nodes for a period of 0.1 to 60 s, which is added to the timeout.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`usage`](Client::usage).
    pub fn top(&self, period: Duration, limit: u32, options: CallOptions) -> Op<Top> {
        let duration_ms = u32::try_from(convert::millis(period)).unwrap_or(u32::MAX);
        // The requests to members get only part of the timeout.
        let timeout =
            Some(self.timeout(&options).saturating_add(period.saturating_add(period / 4)));
        self.operate(
            Action::Sample(message::SampleRequests { duration_ms, limit }),
            &CallOptions { timeout, ..options },
        )
    }

    /// The open connections of clients, on all nodes.
    ///
    /// # Errors
    /// As [`usage`](Client::usage).
    pub fn clients(&self, limit: u32, options: CallOptions) -> Op<ClientList> {
        self.operate(Action::Clients(message::ListClients { limit }), &options)
    }

    /// Closes the connections of a client, given by its name, its address or an IP address. It may connect again.
    ///
    /// # Errors
    /// As [`usage`](Client::usage).
    pub fn disconnect(&self, client: &str, options: CallOptions) -> Op<Disconnected> {
        self.operate(Action::Disconnect(client.into()), &options)
    }

    /// The live leases, or those of one owner.
    ///
    /// # Errors
    /// As [`usage`](Client::usage).
    pub fn leases(&self, owner: Option<String>, limit: u32, options: CallOptions) -> Op<LeaseList> {
        self.operate(Action::Leases(message::ListLeases { owner, limit }), &options)
    }

    /// Revokes up to 1,000 leases, waits until their keys are deleted, and returns how many were live.
    ///
    /// # Errors
    /// `TooLarge`; as [`usage`](Client::usage).
    pub fn revoke_leases(&self, leases: &[LeaseId], options: CallOptions) -> Op<u64> {
        let ids = leases.iter().map(|id| id.0).collect();
        self.operate(Action::RevokeLeases(message::LeaseIds { ids }), &options)
    }

    /// The held locks and elections whose names have a prefix.
    ///
    /// # Errors
    /// As [`usage`](Client::usage).
    pub fn locks(&self, prefix: Bytes, limit: u32, options: CallOptions) -> Op<LockList> {
        self.operate(Action::Locks(message::ListLocks { prefix, limit }), &options)
    }

    /// Takes a lock or a leadership from the holder with this fence. False if that holder no longer has it.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`usage`](Client::usage).
    pub fn break_lock(&self, fence: Fence, options: CallOptions) -> Op<bool> {
        let Fence { key, token } = fence;
        self.operate(Action::BreakLock(message::BreakLock { key, token }), &options)
    }

    /// Starts a compaction of a node's state, unless one is running. It frees the space of deleted and overwritten
    /// values.
    ///
    /// # Errors
    /// `NotFound`; as [`usage`](Client::usage).
    pub fn compact(&self, node: NodeId, options: CallOptions) -> Op<CompactionStatus> {
        self.operate(Action::Compact(node.0), &options)
    }

    /// The state of the compaction that [`compact`](Client::compact) has started.
    ///
    /// # Errors
    /// As [`compact`](Client::compact).
    pub fn compaction_status(&self, node: NodeId, options: CallOptions) -> Op<CompactionStatus> {
        self.operate(Action::Compaction(node.0), &options)
    }

    /// All quotas, with the measured sizes.
    ///
    /// # Errors
    /// As [`usage`](Client::usage).
    pub fn quotas(&self, options: CallOptions) -> Op<QuotaList> {
        self.operate(Action::ListQuotas(true), &options)
    }

    /// Limits a user's operations per second on each node, or removes the limit. Beyond it, calls get `Overloaded`.
    ///
    /// # Errors
    /// `NotFound`; `InvalidArgument` for 0; `TooLarge` above 256 users; as [`usage`](Client::usage).
    pub fn set_rate_quota(
        &self,
        user: &str,
        per_second: Option<u32>,
        options: CallOptions,
    ) -> Op<()> {
        let request = message::SetRateQuota { user: user.into(), per_second };
        self.operate(Action::RateQuota(request), &options)
    }

    /// Limits the bytes of the keys and values with a prefix, or removes the limit. Beyond it, puts get `TooLarge`.
    /// The prefix is literal: one with `*` is accepted with a warning.
    ///
    /// # Errors
    /// `InvalidArgument` for a size if the prefix's quota has exemptions, which only removing the quota drops;
    /// `TooLarge` above 64 prefixes, or for one of more than 256 bytes; as [`set_rate_quota`](Client::set_rate_quota).
    pub fn set_size_quota(
        &self,
        prefix: Bytes,
        bytes: Option<u64>,
        options: CallOptions,
    ) -> Op<()> {
        let is_glob = bytes.is_some() && Misuse::is_glob(&prefix);
        let action = Action::SizeQuota(message::SetSizeQuota { prefix, bytes });
        self.set_quota(action, is_glob, &options)
    }

    /// As [`set_size_quota`](Client::set_size_quota), but keys are evicted instead of puts being refused, oldest write
    /// first. Keys with a prefix in `keep` are neither counted nor evicted. Setting the quota again adds to those
    /// prefixes. To take one away, remove the quota and set it with the others.
    ///
    /// # Errors
    /// `InvalidArgument` for a prefix that is empty or begins with `_`, or one in `keep` that does not extend it;
    /// `TooLarge` if the quota would have more than 16 to keep;
    /// as [`set_size_quota`](Client::set_size_quota).
    pub fn set_evicting_quota(
        &self,
        prefix: Bytes,
        bytes: u64,
        keep: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<()> {
        let is_glob = keep.iter().chain([&prefix]).any(|prefix| Misuse::is_glob(prefix));
        let request = message::SetEvictingQuota { prefix, bytes, keep, replace: true };
        self.set_quota(Action::EvictingQuota(request), is_glob, &options)
    }

    /// The same for the cache adapters. It needs only write permission on the prefix, and replaces no quota that refuses puts.
    #[doc(hidden)]
    pub fn limit_cache(&self, prefix: Bytes, bytes: u64, keep: Vec<Bytes>) -> Op<()> {
        let request = message::SetEvictingQuota { prefix, bytes, keep, replace: false };
        self.set_quota(Action::EvictingQuota(request), false, &CallOptions::default())
    }

    /// Ends a cluster of ephemeral nodes that has lost a quorum for good. The survivors save their data in the archive, and
    /// start again as new nodes, which recover from it. The timeout is for reaching a survivor; the rest may take an hour.
    /// After an error, the call can be repeated.
    ///
    /// # Errors
    /// `InvalidArgument` if the cluster has its quorums, has no archive or is not ephemeral; those of the archive; as
    /// [`usage`](Client::usage).
    pub fn recover(&self, options: CallOptions) -> Op<RecoveryReport> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move { kvcore_node::parse(&client.recover(timeout).await?) })
    }

    fn set_quota(&self, action: Action, is_glob: bool, options: &CallOptions) -> Op<()> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            client.operate(action, timeout).await?;
            if is_glob {
                Misuse::GlobInQuota.warn_async().await;
            }
            Ok(())
        })
    }

    fn operate<T: DeserializeOwned + Send + 'static>(
        &self,
        action: Action,
        options: &CallOptions,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            kvcore_node::parse(&client.operate(action, timeout).await?)
        })
    }
}
