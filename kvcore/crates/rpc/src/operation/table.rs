//! The description of every request.
//!
//! The functions are always inlined, so that each caller computes only the properties that it reads.
#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::slice::from_ref;

use kvcore_types::{Consistency, limits};

use super::description::Priority::{
    Client, Control, Leadership, Ping, Poll, Replication, Snapshot, Waiting,
};
use super::description::Retry::{Ambiguous, Reread, Safe};
use super::description::{Audit, Description, Name, Needs, Route};
use crate::convert;
use crate::message::coordinate::Step;
use crate::message::execute::Operation;
use crate::message::request::Body;
use crate::message::{self, Execute, backup, colocate, lease_call, manage, operate, restore};

macro_rules! labels {
    ($($variant:ident = $text:literal,)*) => {
        /// The values of the `operation` label in the request metrics.
        pub const LABELS: &[&str] = &[$($text),*];

        #[derive(Clone, Copy)]
        enum Label { $($variant),* }

        /// The name of a request that has its own metrics.
        fn counted(label: Label) -> Name {
            Name { text: match label { $(Label::$variant => $text),* }, label: Some(label as usize) }
        }
    };
}

labels! {
    Get = "get", Put = "put", Batch = "batch", Delete = "delete", GetMany = "get_many",
    Scan = "scan", Commit = "commit", Increment = "increment", Count = "count", Reserve = "reserve",
    Validate = "validate", Watch = "watch", Ttl = "ttl", SetTtl = "set_ttl", Lease = "lease", Lock = "lock",
    Claim = "claim", QueueStats = "queue_stats", Routes = "routes", Status = "status", Admin = "admin",
}

fn admin(text: &'static str) -> Name {
    Name { text, ..counted(Label::Admin) }
}

fn uncounted(text: &'static str) -> Name {
    Name { text, label: None }
}

/// Describes a request.
#[inline(always)]
#[rustfmt::skip]
pub fn describe(request: &Body) -> Description<'_> {
    use Needs::{Admin, AdminAudited, Member, Node, NodeAudited, User, WriteAudited};
    use Route::{Local, Replica};
    let (name, permission, route, priority) = match request {
        Body::Execute(execute) => return describe_execute(execute),
        Body::Operate(operate) => return describe_operate(operate),

        Body::Append(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Replication),
        Body::ReadIndex(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Replication),
        Body::AskVote(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Leadership),
        Body::HandOver(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Leadership),
        Body::AskReadLease(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Leadership),
        Body::RevokeReadLease(request) => (uncounted("raft"), Member, Replica(request.group, request.to), Leadership),
        Body::Confirm(_) | Body::Quiesce(_) => (uncounted("raft"), Member, Local, Leadership),
        Body::SnapshotChunk(request) => (uncounted("snapshot"), Member, Replica(request.group, request.to), Snapshot),
        Body::SnapshotInstall(request) => (uncounted("snapshot"), Member, Replica(request.group, request.to), Snapshot),
        Body::Propose(_) | Body::PrepareLevel(_) => (uncounted("metadata"), Member, Local, Control),
        Body::SyncAccess(_) => (uncounted("metadata"), Node, Local, Control),
        Body::Join(request) => (uncounted("join"), NodeAudited(Audit::Join(request)), Local, Control),
        Body::Ping(request) if request.links => (uncounted("ping"), Node, Local, Control),
        Body::Ping(_) => (uncounted("ping"), Node, Local, Ping),

        Body::Route(_) => (counted(Label::Routes), User, Local, Control),
        Body::Describe(_) | Body::Check(_) => (counted(Label::Status), User, Local, Control),

        // Each read is authorized by itself.
        Body::ReadSnapshot(request) if request.owner.is_none() => (uncounted("read_snapshot"), User, Local, Waiting),
        Body::ReadSnapshot(_) => (uncounted("read_snapshot"), Node, Local, Waiting),

        Body::Plan(_) => (admin("plan"), Admin, Local, Control),
        Body::ListAccess(_) => (admin("list_access"), Admin, Local, Control),
        Body::ChangeAccess(request) => (admin("change_access"), AdminAudited(Audit::Access(request)), Local, Control),
        Body::Upgrade(request) if request.finalize => {
            (admin("finalize_upgrade"), AdminAudited(Audit::Text("FinalizeUpgrade")), Local, Control)
        }
        Body::Upgrade(_) => (admin("upgrade_status"), Admin, Local, Control),
        Body::Manage(request) => {
            let name = match request.action {
                Some(manage::Action::Leave(_)) => "leave",
                Some(manage::Action::CancelLeave(_)) => "cancel_leave",
                Some(manage::Action::Remove(_)) => "remove",
                Some(manage::Action::Transfer(_)) => "transfer",
                Some(manage::Action::Tune(_) | manage::Action::Rescale(_)) => "tune",
                Some(manage::Action::Split(_)) => "split",
                None => "admin",
            };
            let audit = request.action.as_ref().map_or(Audit::Text("unknown"), Audit::Manage);
            (admin(name), AdminAudited(audit), Local, Control)
        }
        Body::Colocate(request) => match &request.subject {
            Some(colocate::Subject::Rule(rule)) => (admin("colocate"), AdminAudited(Audit::Colocate(rule)), Local, Control),
            Some(colocate::Subject::Queue(queue)) => {
                let permission = WriteAudited(queue, Audit::Text("DeclareQueues"));
                (admin("colocate"), permission, Local, Control)
            }
            // Routes have the rules too.
            None => (counted(Label::Status), User, Local, Control),
        },
        Body::Backup(request) => {
            use backup::Step::{Archived, Begin, Confirm, Expire, Inspect, Keep, LogStop, Pin, Read, ReadChanges, Resolve, Select, View, WriteRecord};
            let permission = match request.step {
                Some(Begin(_)) => Needs::BackupAudited(Audit::Text("Backup")),
                Some(Read(_) | Keep(_)) | None => Needs::Backup,
                Some(Pin(_) | Confirm(_) | Resolve(_) | Expire(_) | View(_)) => Node,
                Some(Inspect(_) | Select(_) | ReadChanges(_) | Archived(_) | WriteRecord(_) | LogStop(_)) => Node,
            };
            (uncounted("backup"), permission, Local, Control)
        }
    };
    Description { name, permission, route, priority, retry: Ambiguous }
}

/// These have no metrics, because some take seconds by design.
#[rustfmt::skip]
fn describe_operate(request: &message::Operate) -> Description<'_> {
    use Needs::{Admin, AdminAudited, Backup, Node, WriteAudited};
    use operate::Action;
    let Some(action) = &request.action else { return Description { route: Route::Local, ..unknown() } };
    let audited = AdminAudited(Audit::Operate(action));
    let (name, permission) = match action {
        Action::Usage(_) => ("usage", Admin),
        Action::Sample(_) => ("top", Admin),
        Action::Clients(_) => ("clients", Admin),
        Action::Leases(_) => ("leases", Admin),
        Action::LeaseKeys(_) => ("leases", Node),
        Action::Locks(_) => ("locks", Admin),
        Action::Compaction(_) => ("compact", Admin),
        Action::ListQuotas(_) => ("list_quotas", Admin),
        Action::Disconnect(_) => ("disconnect", audited),
        Action::RevokeLeases(_) => ("revoke_leases", audited),
        Action::BreakLock(_) => ("break_lock", audited),
        Action::Compact(_) => ("compact", audited),
        Action::RestorePrefix(_) => ("restore", audited),
        Action::RateQuota(_) | Action::SizeQuota(_) => ("set_quota", audited),
        Action::EvictingQuota(request) => {
            // Whoever may write the prefix may delete its keys anyway.
            let permission = if request.replace { audited } else { WriteAudited(&request.prefix, Audit::Operate(action)) };
            ("set_quota", permission)
        }
        Action::BackupDone(_) => ("backup", Backup),
        Action::Recover(_) => ("recover", audited),
        Action::RecoverStep(_) => ("recover", Node),
    };
    let permission = if request.local { Node } else { permission };
    Description { name: uncounted(name), permission, route: Route::Local, priority: Control, retry: Ambiguous }
}

/// Describes an operation on the data of partitions.
#[inline(always)]
pub fn describe_execute(execute: &Execute) -> Description<'_> {
    let description = match &execute.operation {
        Some(operation) => describe_operation(operation),
        None => unknown(),
    };
    match execute.hops {
        0 => description,
        // The node that the user contacted has authorized and counted it.
        _ => Description { name: uncounted("forward"), permission: Needs::Node, ..description },
    }
}

/// Whether the operation renews the lease of a read cache.
pub fn renews_cache_lease(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Coordinate(message::Coordinate { step: Some(Step::RenewCacheLease(_)) })
    )
}

/// Whether a request may change what a backup holds, also if it was forwarded.
pub fn may_write(request: &Body) -> bool {
    // It has ended the archive's writer, for which its reply would otherwise wait.
    if let Body::Operate(message::Operate { action: Some(operate::Action::Recover(_)), .. }) =
        request
    {
        return false;
    }
    let operation =
        if let Body::Execute(execute) = request { execute.operation.as_ref() } else { None };
    match operation.map_or_else(|| describe(request), describe_operation).permission {
        Needs::Read(..) | Needs::Watch(_) | Needs::AsCommit(_) | Needs::User | Needs::Unknown => {
            false
        }
        Needs::Member | Needs::NodeAudited(_) | Needs::Backup | Needs::BackupAudited(_) => false,
        Needs::Commit(commit) => !commit.writes.is_empty(),
        Needs::Node if operation.is_some_and(renews_cache_lease) => false,
        // The steps of a transaction or a restore.
        Needs::Node | Needs::Admin => operation.is_some(),
        Needs::Write(_) | Needs::ReadWrite(_) | Needs::Lock(_) | Needs::WriteAll(_) => true,
        Needs::AdminAudited(_) | Needs::WriteAudited(..) => true,
    }
}

#[inline(always)]
#[rustfmt::skip]
fn describe_operation(operation: &Operation) -> Description<'_> {
    use Needs::{Admin, AdminAudited, AsCommit, Commit, Node, Read, ReadWrite, Write, WriteAll};
    use Route::{Changes, Local, Home, Key, KeyValue, Keys, Part, Partition};
    let (name, permission, route, retry) = match operation {
        Operation::Coordinate(message::Coordinate { step: Some(step) }) => return describe_step(step),
        Operation::Coordinate(message::Coordinate { step: None }) => return unknown(),

        Operation::Get(request) => {
            (counted(Label::Get), Read(from_ref(&request.key), &[]), Key(&request.key), Reread(request.consistency, request.nearest))
        }
        Operation::GetMany(request) => {
            (counted(Label::GetMany), Read(&request.keys, &[]), Keys(request), Reread(request.consistency, request.nearest))
        }
        Operation::Scan(request) => {
            let name = counted(if request.count_only { Label::Count } else { Label::Scan });
            (name, Read(&[], from_ref(request)), Partition(request.partition), Reread(request.consistency, request.nearest))
        }
        Operation::ReadBatch(request) => {
            let name = counted(if request.keys.is_empty() { Label::Scan } else { Label::GetMany });
            (name, Read(&request.keys, &request.scans), Local, Safe)
        }

        Operation::Put(request) => (counted(Label::Put), Write(&request.key), KeyValue(&request.key, &request.value), Ambiguous),
        Operation::Delete(request) => (counted(Label::Delete), Write(&request.key), Key(&request.key), Ambiguous),
        Operation::Batch(request) => (counted(Label::Batch), WriteAll(&request.changes), Changes(request), Ambiguous),
        Operation::Increment(request) => {
            // The result reveals the value.
            (counted(Label::Increment), ReadWrite(&request.key), Key(&request.key), Ambiguous)
        }

        Operation::Commit(request)
        | Operation::CommitExpiring(request)
        | Operation::CommitKeeping(request)
        | Operation::CommitAdding(request)
        | Operation::BatchExpiring(request) => {
            let is_batch = matches!(operation, Operation::BatchExpiring(_));
            let route = if is_batch { Part(request.partition, Some(request)) } else { Home(request) };
            (counted(Label::Commit), Commit(request), route, Ambiguous)
        }
        Operation::Reserve(request) => {
            (counted(Label::Reserve), AsCommit(request.commit.as_ref()), Part(request.partition, request.commit.as_ref()), Ambiguous)
        }
        Operation::Validate(request) => {
            let checks = request.commit.as_ref();
            let retry = Reread(Consistency::Linearizable.number(), false);
            (counted(Label::Validate), AsCommit(checks), Part(request.partition, checks), retry)
        }
        Operation::Participate(request) => (uncounted("transaction"), Node, Partition(request.partition), Ambiguous),

        Operation::Restore(request) => {
            use restore::Step::{Begin, Check, Finish, Freeze, Records, Thaw};
            let permission = match request.step {
                // One audit record for each partition, and not for each block.
                Some(Begin(_)) => AdminAudited(Audit::Restore(request.partition)),
                Some(Check(_) | Records(_) | Finish(_) | Freeze(_) | Thaw(_)) | None => Admin,
            };
            (uncounted("restore"), permission, Partition(request.partition), Ambiguous)
        }
    };
    Description { name, permission, route, priority: Client, retry }
}

#[inline(always)]
#[rustfmt::skip]
fn describe_step(step: &Step) -> Description<'_> {
    use Needs::{Lock, Node, Read, ReadWrite, Watch, Write, WriteAll};
    use lease_call::Action::{Attach, Describe, GrantMs, Release, Renew, Revoke};
    let (name, permission, priority, retry) = match step {
        Step::Acquire(step) => (counted(Label::Lock), Lock(&step.key), Waiting, Ambiguous),
        Step::SetTtl(step) => (counted(Label::SetTtl), Write(&step.key), Client, Ambiguous),
        Step::Increment(step) => (counted(Label::Increment), ReadWrite(&step.key), Client, Ambiguous),
        Step::IncrementWithin(step) => (counted(Label::Increment), ReadWrite(&step.key), Client, Ambiguous),
        Step::ReadTtls(step) => {
            (counted(Label::Ttl), Read(&step.keys, &[]), Client, Reread(step.consistency, step.nearest))
        }
        Step::Lease(step) => match step.action {
            // Leases need write permission. Other users cannot guess a lease's random id.
            Some(GrantMs(_) | Renew(_) | Revoke(_)) | None => (counted(Label::Lease), WriteAll(&[]), Client, Ambiguous),
            Some(Attach(_) | Release(_) | Describe(_)) => (uncounted("lease"), Node, Client, Ambiguous),
        },
        Step::Subscribe(step) => (counted(Label::Watch), Watch(step.filter.as_slice()), Client, Ambiguous),
        // A grant that covers the queue's prefix covers all its keys.
        Step::Claim(step) => (counted(Label::Claim), ReadWrite(&step.queue), Waiting, Ambiguous),
        Step::InspectQueue(step) => {
            let (label, priority) = if step.wait_ms == 0 { (Label::QueueStats, Client) } else { (Label::Claim, Waiting) };
            (counted(label), Read(from_ref(&step.queue), &[]), priority, Safe)
        }
        Step::Declare(_) | Step::Recall(_) => (uncounted("key_groups"), Node, Client, Ambiguous),
        // Its holder can delay writes.
        Step::RenewCacheLease(_) => (uncounted("cache_lease"), Node, Waiting, Safe),
        Step::Poll(step) => (uncounted("poll"), Watch(&step.filters), Poll, Safe),
    };
    Description { name, permission, route: Route::Coordination(step), priority, retry }
}

fn unknown() -> Description<'static> {
    Description {
        name: uncounted("unknown"),
        permission: Needs::Unknown,
        route: Route::Unknown,
        priority: Client,
        retry: Ambiguous,
    }
}

/// About how many bytes an operation takes while it is in flight.
pub fn weight(execute: &Execute) -> usize {
    let of_commit = |commit| convert::part_of(commit).map_or(0, |part| part.weight());
    64 + match &execute.operation {
        Some(Operation::Get(_) | Operation::Delete(_)) | None => 0,
        Some(Operation::Put(put)) => put.key.len() + put.value.len(),
        Some(Operation::Batch(batch)) => {
            let bytes = |change: &message::Change| {
                64 + change.key.len() + change.value.as_ref().map_or(0, |value| value.len())
            };
            batch.changes.iter().map(bytes).sum()
        }
        Some(Operation::GetMany(many)) => many.keys.iter().map(|key| 64 + key.len()).sum(),
        Some(Operation::Scan(scan)) => scan.bytes.min(limits::PAGE_BYTES as u32) as usize,
        Some(Operation::ReadBatch(batch)) => {
            let bounds = batch.scans.iter().flat_map(|scan| scan.end.iter().chain([&scan.start]));
            batch.keys.iter().chain(bounds).map(|key| 64 + key.len()).sum()
        }
        Some(Operation::Increment(increment)) => increment.key.len(),
        Some(
            Operation::Commit(commit)
            | Operation::CommitExpiring(commit)
            | Operation::CommitKeeping(commit)
            | Operation::CommitAdding(commit)
            | Operation::BatchExpiring(commit),
        ) => of_commit(commit),
        Some(Operation::Reserve(reserve)) => reserve.commit.as_ref().map_or(0, of_commit),
        Some(Operation::Validate(validate)) => validate.commit.as_ref().map_or(0, of_commit),
        Some(Operation::Participate(step)) => step.mutation.len(),
        Some(Operation::Coordinate(coordinate)) => convert::sent_bytes(coordinate),
        Some(Operation::Restore(restore)) => convert::sent_bytes(restore),
    }
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
