//! The released names of methods that were renamed. Each calls the current method, and nothing in this repository uses them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::client::{Client, Pair, RoutingMode, Scan};
use crate::metadata::{Member, Metadata, Move, State};
use crate::partition::{ReadView, Replica, Span};
use crate::placement;
use crate::raft::log_store::LogStore;
use crate::raft::{Group, GroupLock, Staging};
use crate::rpc::Answer;
use crate::rpc::message::{self, reply, request};
use crate::types::config::{ClusterConfig, Founding, Tuning};
use crate::types::{Consistency, Error, GroupId, NodeId, PartitionId, ReplicaId, Result};

// They are not `#[deprecated]`, which would break a released program that denies warnings.
macro_rules! renamed {
    ($type:ty {$(
        $([$async:tt])? fn $old:ident $(<$generic:ident>)? (self: $receiver:ty $(, $arg:ident: $arg_type:ty)*)
            $(-> $output:ty)? = $new:ident $(.$await:tt)?;
    )*}) => {
        impl $type {$(
            #[doc(hidden)]
            pub $($async)? fn $old $(<$generic>)? (self: $receiver $(, $arg: $arg_type)*) $(-> $output)? {
                self.$new($($arg),*) $(.$await)?
            }
        )*}
    };
}

renamed!(Client {
    fn among(self: Self, partitions: u16) -> Client = with_partitions;
    fn by(self: &Self, way: RoutingMode) -> Client = with_routing;
    fn sharing_by(self: &Self, way: RoutingMode) -> Client = with_routing_shared;
    [async] fn ask(self: &Self, body: request::Body, timeout: Duration) -> Result<reply::Body> = request.await;
    [async] fn ask_upgraded(self: &Self, body: request::Body, timeout: Duration) -> Result<reply::Body> = request_upgraded.await;
});

renamed!(Scan {
    fn forgotten(self: &Self) -> &[Pair] = discarded;
});

renamed!(Member {
    fn stays(self: &Self) -> bool = is_active;
});

renamed!(Move {
    fn leads_to(self: &Self, node: NodeId) -> bool = adds_replica_on;
});

renamed!(Metadata {
    [async] fn revive(self: &Self, log: LogStore) -> Result<()> = restart.await;
    [async] fn found(self: &Self, node: NodeId) -> Result<()> = bootstrap.await;
});

renamed!(State {
    fn founded(self: &Self) -> bool = is_bootstrapped;
    fn stays(self: &Self, node: NodeId) -> bool = is_active;
    fn sound(self: &Self, partition: PartitionId) -> usize = live_replicas;
    fn destined(self: &Self, partition: PartitionId) -> Vec<placement::Replica> = target_replicas;
    fn electorates(self: &Self, partition: PartitionId) -> Vec<Vec<placement::Replica>> = voter_sets;
});

renamed!(Replica {
    [async] fn hand_over(self: &Self, to: ReplicaId) -> Result<()> = transfer_leadership.await;
    [async] fn found(self: &Self, node: NodeId) -> Result<()> = bootstrap.await;
    [async] fn prove(self: &Self, wanted: Consistency) -> Result<Consistency> = ensure_fresh.await;
    [async] fn moment(self: &Arc<Self>, keys: &[Bytes], wanted: Consistency) -> Result<(ReadView, Consistency)> = read_view.await;
    [async] fn moment_for_page(self: &Arc<Self>, span: &Span, wanted: Consistency) -> Result<(ReadView, Consistency)> = read_view_for_page.await;
    fn moment_unless_locked(self: &Arc<Self>, span: &Span, how: Consistency) -> Result<Option<ReadView>> = read_view_unless_locked;
});

renamed!(Group {
    [async] fn trim(self: &Self, keep_bytes: u64) -> Result<()> = compact_log.await;
    fn look_for_common(self: &Self) = update_common_index;
    [async] fn trim_common(self: &Self, keep_bytes: u64) -> Result<()> = compact_common_prefix.await;
    fn has_needless_entries(self: &Self) -> bool = has_purgeable_entries;
    fn outrun(self: &Self, keep_bytes: u64) -> bool = drop_lagging_followers;
    fn follow_quietly(self: &Self, request: &message::QuietGroup) -> bool = quiesce_follower;
    fn waits_until(self: &Self) -> Option<Instant> = wake_deadline;
    [async] fn hand_over(self: &Self, to: ReplicaId) -> Result<()> = transfer_leadership.await;
    fn heirs(self: &Self) -> Vec<ReplicaId> = successors;
    [async] fn found(self: &Self, node: NodeId) -> Result<()> = bootstrap.await;
    fn look<T>(self: &Self, read: impl FnOnce() -> Result<T>) -> Result<T> = read_state;
    fn follows_closely(self: &Self, replica: ReplicaId) -> bool = is_caught_up;
    fn tell(self: &Self, index: u64) = announce_commit;
    fn tell_all(self: &Self) = announce_all;
    fn take(self: &Self, request: request::Body) -> Answer = handle_rpc;
    fn damage(self: &Self) -> Option<Error> = corruption;
    fn found_damaged(self: &Self, error: &Error) = report_corruption;
});

renamed!(Staging {
    fn hold(self: &Self, group: GroupId) -> Result<GroupLock> = lock_group;
    fn check_at_rest(self: &Self) -> Result<()> = check_unlocked;
    fn unsettled(self: &Self) -> bool = has_unflushed;
    fn settle(self: &Self, flush: impl FnOnce() -> Result<()>) -> Result<()> = flush_installed;
});

renamed!(Founding {
    fn found(self: &Self, durable: bool) -> Result<ClusterConfig> = cluster_config;
});

renamed!(Tuning {
    fn believes(self: &Self, unreachable: usize, alive: usize) -> bool = may_mark_dead;
});

renamed!(Error {
    fn undated(self: Self) -> Error = without_log_time;
    fn again(self: &Self) -> Error = duplicate;
});
