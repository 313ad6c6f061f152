//! The calls that find and limit what loads a cluster, and that end what a failed process has left behind.

use std::time::Duration;

pub use kvcore::api::{
    Amount, BusyCaller, BusyKey, ClientConnection, ClientList, CompactionStatus, Coverage,
    Disconnected, LeaseInfo, LeaseList, LockInfo, LockList, PrefixUsage, QuotaList, RateQuota,
    RecoveryReport, SizeQuota, Top, Usage,
};
use kvcore::api::{Fence, LeaseId};

use super::Admin;
use crate::call::Call;
use crate::lazy::{Lazy, run};
use crate::value::copy;

/// # Incidents
///
/// A report has up to `limit` rows, and at most 1,000. Its `coverage` says whether some nodes or partitions have not answered.
impl Admin {
    /// Counts the keys and bytes under a prefix, by sub-prefix up to the next `separator`. Large amounts are estimated.
    pub fn usage(&self, prefix: impl AsRef<[u8]>, separator: u8, limit: u32) -> Call<Usage> {
        let prefix = copy(prefix);
        Call(self.0.forward(move |client, options| client.usage(prefix, separator, limit, options)))
    }

    /// Samples the operations on all nodes for 0.1 to 60 s, and returns the busiest keys and callers.
    pub fn top(&self, period: Duration, limit: u32) -> Call<Top> {
        Call(self.0.forward(move |client, options| client.top(period, limit, options)))
    }

    /// Lists the connections of clients, on all nodes.
    pub fn clients(&self, limit: u32) -> Call<ClientList> {
        Call(self.0.forward(move |client, options| client.clients(limit, options)))
    }

    /// Closes the connections of a client, given by its name, its address or an IP address. It may connect again.
    pub fn disconnect(&self, caller: impl Into<String>) -> Call<Disconnected> {
        let caller = caller.into();
        Call(self.0.forward(move |client, options| client.disconnect(&caller, options)))
    }

    /// Lists the live leases, or those of one owner.
    pub fn leases(&self, owner: Option<&str>, limit: u32) -> Call<LeaseList> {
        let owner = owner.map(String::from);
        Call(self.0.forward(move |client, options| client.leases(owner, limit, options)))
    }

    /// Revokes up to 1,000 leases, waits until their keys are deleted, and returns how many were live.
    pub fn revoke_leases(&self, leases: impl IntoIterator<Item = LeaseId>) -> Call<u64> {
        let leases = Vec::from_iter(leases);
        Call(self.0.forward(move |client, options| client.revoke_leases(&leases, options)))
    }

    /// Lists the held locks and elections whose names have a prefix.
    pub fn locks(&self, prefix: impl AsRef<[u8]>, limit: u32) -> Call<LockList> {
        let prefix = copy(prefix);
        Call(self.0.forward(move |client, options| client.locks(prefix, limit, options)))
    }

    /// Takes a listed lock or leadership from its holder, which may keep running. False if that holder no longer has it.
    pub fn break_lock(&self, lock: &LockInfo) -> Call<bool> {
        let fence = match lock.election {
            true => Fence::of_election(&lock.name, lock.token),
            false => Fence::of_lock(&lock.name, lock.token),
        };
        Call(self.0.forward(move |client, options| client.break_lock(fence, options)))
    }

    /// Starts a compaction of a node's state, unless one is running. It frees the space of deleted and overwritten values.
    pub fn compact(&self, node: impl ToString) -> Call<CompactionStatus> {
        let node = node.to_string();
        Call(Lazy::on(&self.0, async move |db, options| {
            run(db.raw().compact(node.parse()?, options)).await
        }))
    }

    /// Returns the state of the compaction that [`compact`](Admin::compact) has started.
    pub fn compaction_status(&self, node: impl ToString) -> Call<CompactionStatus> {
        let node = node.to_string();
        Call(Lazy::on(&self.0, async move |db, options| {
            run(db.raw().compaction_status(node.parse()?, options)).await
        }))
    }

    /// Lists all quotas, with the measured sizes.
    pub fn quotas(&self) -> Call<QuotaList> {
        Call(self.0.forward(move |client, options| client.quotas(options)))
    }

    /// Limits a user's operations per second on each node, or removes the limit. Beyond it, calls get
    /// [`Overloaded`](crate::Kind::Overloaded).
    pub fn set_rate_quota(&self, user: impl Into<String>, per_second: Option<u32>) -> Call<()> {
        let user = user.into();
        Call(
            self.0
                .forward(move |client, options| client.set_rate_quota(&user, per_second, options)),
        )
    }

    /// Limits the bytes of the keys and values with a prefix, or removes the limit. Beyond it, puts get
    /// [`TooLarge`](crate::Kind::TooLarge) with the reason [`SizeQuota`](crate::Reason::SizeQuota).
    pub fn set_size_quota(&self, prefix: impl AsRef<[u8]>, bytes: Option<u64>) -> Call<()> {
        let prefix = copy(prefix);
        Call(self.0.forward(move |client, options| client.set_size_quota(prefix, bytes, options)))
    }

    /// Limits the bytes of a prefix by evicting its oldest writes. Keys with a prefix in `keep` are neither counted nor evicted.
    /// Setting the quota again adds to those prefixes.
    pub fn set_evicting_quota(
        &self,
        prefix: impl AsRef<[u8]>,
        bytes: u64,
        keep: &[&[u8]],
    ) -> Call<()> {
        let prefix = copy(prefix);
        let keep = keep.iter().map(copy).collect();
        Call(self.0.forward(move |client, options| {
            client.set_evicting_quota(prefix, bytes, keep, options)
        }))
    }

    /// Ends a cluster of ephemeral nodes that has lost a quorum for good. The survivors save their data in the archive, and recover
    /// from it as new nodes. The timeout is for reaching a survivor; the rest may take an hour. After an error, repeat the call.
    pub fn recover(&self) -> Call<RecoveryReport> {
        Call(self.0.forward(move |client, options| client.recover(options)))
    }
}
