//! The description of every request.
//!
//! The functions are always inlined, so that each caller computes only the properties that it reads.
#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::slice::from_ref;

use super::description::Priority::{
    Client, Control, Leadership, Ping, Poll, Replication, Snapshot, Waiting,
};
use super::description::Retry::{Ambiguous, Reread, Safe};
use super::description::{Audit, Description, Feature, Name, Needs, Route};
use crate::rpc::convert;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::request::Body;
use crate::rpc::message::write_expiry::Expiry::KeepOrTtlMs;
use crate::rpc::message::{self, Execute, backup, colocate, lease_call, manage, operate, restore};
use crate::types::level::{
    ACCESS_CONTROL, CACHE_LEASES, COORDINATION, DEPLOYS, EVICTION, KEEP_TTL, KEY_GROUPS, QUOTAS,
    RESTORE, SCALING, TRANSACTIONS,
};
use crate::types::{Consistency, limits};

macro_rules! labels {
    ($($variant:ident = $text:literal,)*) => {
        /// The values of the `operation` label in the request metrics.
        pub(crate) const LABELS: &[&str] = &[$($text),*];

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
pub(crate) fn describe(request: &Body) -> Description<'_> {
    use Needs::{Admin, AdminAudited, Member, Node, NodeAudited, User, WriteAudited};
    use Route::{Local, Replica};
    let (name, permission, level, route, priority) = match request {
        Body::Execute(execute) => return describe_execute(execute),
        Body::Operate(operate) => return describe_operate(operate),

        Body::Append(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Replication),
        Body::ReadIndex(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Replication),
        Body::AskVote(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Leadership),
        Body::HandOver(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Leadership),
        Body::AskReadLease(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Leadership),
        Body::RevokeReadLease(it) => (uncounted("raft"), Member, None, Replica(it.group, it.to), Leadership),
        Body::Confirm(_) | Body::Quiesce(_) => (uncounted("raft"), Member, None, Local, Leadership),
        Body::SnapshotChunk(it) => (uncounted("snapshot"), Member, None, Replica(it.group, it.to), Snapshot),
        Body::SnapshotInstall(it) => (uncounted("snapshot"), Member, None, Replica(it.group, it.to), Snapshot),
        Body::Propose(_) | Body::PrepareLevel(_) => (uncounted("metadata"), Member, None, Local, Control),
        Body::SyncAccess(_) => (uncounted("metadata"), Node, None, Local, Control),
        Body::Join(it) => (uncounted("join"), NodeAudited(Audit::Join(it)), None, Local, Control),
        Body::Ping(it) if it.links => (uncounted("ping"), Node, None, Local, Control),
        Body::Ping(_) => (uncounted("ping"), Node, None, Local, Ping),

        Body::Route(_) => (counted(Label::Routes), User, None, Local, Control),
        Body::Describe(_) | Body::Check(_) => (counted(Label::Status), User, None, Local, Control),

        Body::Plan(_) => (admin("plan"), Admin, None, Local, Control),
        Body::ListAccess(_) => (admin("list_access"), Admin, None, Local, Control),
        Body::ChangeAccess(it) => {
            let level = Some(Feature(ACCESS_CONTROL, "managing users"));
            (admin("change_access"), AdminAudited(Audit::Access(it)), level, Local, Control)
        }
        Body::Upgrade(it) if it.finalize => {
            (admin("finalize_upgrade"), AdminAudited(Audit::Text("FinalizeUpgrade")), None, Local, Control)
        }
        Body::Upgrade(_) => (admin("upgrade_status"), Admin, None, Local, Control),
        Body::Manage(it) => {
            let (name, level) = match it.action {
                Some(manage::Action::Leave(_)) => ("leave", None),
                Some(manage::Action::CancelLeave(_)) => ("cancel_leave", Some(Feature(DEPLOYS, "cancelling a leave"))),
                Some(manage::Action::Remove(_)) => ("remove", None),
                Some(manage::Action::Transfer(_)) => ("transfer", None),
                Some(manage::Action::Tune(_)) => ("tune", None),
                Some(manage::Action::Rescale(_)) => {
                    ("tune", Some(Feature(SCALING, "changing the replication factor or the settings for splits")))
                }
                Some(manage::Action::Split(_)) => ("split", Some(Feature(SCALING, "splitting a partition"))),
                None => ("admin", None),
            };
            let audit = it.action.as_ref().map_or(Audit::Text("unknown"), Audit::Manage);
            (admin(name), AdminAudited(audit), level, Local, Control)
        }
        Body::Colocate(it) => match &it.subject {
            Some(colocate::Subject::Rule(rule)) => {
                (admin("colocate"), AdminAudited(Audit::Colocate(rule)), Some(Feature(KEY_GROUPS, "a key group")), Local, Control)
            }
            Some(colocate::Subject::Queue(queue)) => {
                let permission = WriteAudited(queue, Audit::Text("DeclareQueues"));
                (admin("colocate"), permission, Some(Feature(KEY_GROUPS, "a queue")), Local, Control)
            }
            // Routes have the rules too.
            None => (counted(Label::Status), User, None, Local, Control),
        },
        Body::Backup(it) => {
            use backup::Step::{Archived, Begin, Confirm, Inspect, Keep, Pin, Read, ReadChanges, Resolve, Select};
            let (permission, level) = match it.step {
                Some(Begin(_)) => (Needs::BackupAudited(Audit::Text("Backup")), None),
                Some(Read(_) | Keep(_)) | None => (Needs::Backup, None),
                Some(Pin(_) | Confirm(_) | Resolve(_)) => (Node, None),
                Some(Inspect(_) | Select(_) | ReadChanges(_) | Archived(_)) => (Node, None),
            };
            (uncounted("backup"), permission, level, Local, Control)
        }
    };
    Description { name, permission, level, route, priority, retry: Ambiguous }
}

/// These have no metrics, because some take seconds by design.
#[rustfmt::skip]
fn describe_operate(request: &message::Operate) -> Description<'_> {
    use Needs::{Admin, AdminAudited, Backup, Node, WriteAudited};
    use operate::Action;
    let Some(action) = &request.action else { return Description { route: Route::Local, ..unknown() } };
    let audited = AdminAudited(Audit::Operate(action));
    let (name, permission, level) = match action {
        Action::Usage(_) => ("usage", Admin, None),
        Action::Sample(_) => ("top", Admin, None),
        Action::Clients(_) => ("clients", Admin, None),
        Action::Leases(_) => ("leases", Admin, None),
        Action::LeaseKeys(_) => ("leases", Node, None),
        Action::Locks(_) => ("locks", Admin, None),
        Action::Compaction(_) => ("compact", Admin, None),
        Action::ListQuotas(_) => ("list_quotas", Admin, None),
        Action::Disconnect(_) => ("disconnect", audited, None),
        Action::RevokeLeases(_) => ("revoke_leases", audited, None),
        Action::BreakLock(_) => ("break_lock", audited, None),
        Action::Compact(_) => ("compact", audited, None),
        Action::RestorePrefix(_) => ("restore", audited, None),
        Action::RateQuota(_) | Action::SizeQuota(_) => ("set_quota", audited, Some(Feature(QUOTAS, "a quota"))),
        Action::EvictingQuota(it) => {
            // Whoever may write the prefix may delete its keys anyway.
            let permission = if it.replace { audited } else { WriteAudited(&it.prefix, Audit::Operate(action)) };
            ("set_quota", permission, Some(Feature(EVICTION, "a quota that evicts")))
        }
        Action::BackupDone(_) => ("backup", Backup, Some(Feature(QUOTAS, "recording a backup"))),
    };
    let permission = if request.local { Node } else { permission };
    Description { name: uncounted(name), permission, level, route: Route::Local, priority: Control, retry: Ambiguous }
}

/// Describes an operation on the data of partitions.
#[inline(always)]
pub(crate) fn describe_execute(execute: &Execute) -> Description<'_> {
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

pub(crate) fn renews_cache_lease(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Coordinate(message::Coordinate { step: Some(Step::RenewCacheLease(_)) })
    )
}

/// Whether a request may change what a backup holds, also if it was forwarded.
pub(crate) fn may_write(request: &Body) -> bool {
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
    let (name, permission, level, route, retry) = match operation {
        Operation::Coordinate(message::Coordinate { step: Some(step) }) => return describe_step(step),
        Operation::Coordinate(message::Coordinate { step: None }) => return unknown(),

        Operation::Get(it) => {
            (counted(Label::Get), Read(from_ref(&it.key), &[]), None, Key(&it.key), Reread(it.consistency, it.nearest))
        }
        Operation::GetMany(it) => {
            (counted(Label::GetMany), Read(&it.keys, &[]), None, Keys(it), Reread(it.consistency, it.nearest))
        }
        Operation::Scan(it) => {
            let name = counted(if it.count_only { Label::Count } else { Label::Scan });
            (name, Read(&[], from_ref(it)), None, Partition(it.partition), Reread(it.consistency, it.nearest))
        }
        Operation::ReadBatch(it) => {
            let name = counted(if it.keys.is_empty() { Label::Scan } else { Label::GetMany });
            (name, Read(&it.keys, &it.scans), None, Local, Safe)
        }

        Operation::Put(it) => (counted(Label::Put), Write(&it.key), None, KeyValue(&it.key, &it.value), Ambiguous),
        Operation::Delete(it) => (counted(Label::Delete), Write(&it.key), None, Key(&it.key), Ambiguous),
        Operation::Batch(it) => (counted(Label::Batch), WriteAll(&it.changes), None, Changes(it), Ambiguous),
        Operation::Increment(it) => {
            let level = Some(Feature(TRANSACTIONS, "increment"));
            // The result reveals the value.
            (counted(Label::Increment), ReadWrite(&it.key), level, Key(&it.key), Ambiguous)
        }

        Operation::Commit(it) | Operation::CommitExpiring(it) | Operation::CommitKeeping(it) | Operation::BatchExpiring(it) => {
            let keeps = |write: &message::WriteExpiry| matches!(write.expiry, Some(KeepOrTtlMs(_)));
            let level = match it.expiries.iter().any(|write| write.expiry.is_some()) {
                true if it.expiries.iter().any(keeps) => Feature(KEEP_TTL, "a write that keeps a ttl"),
                true => Feature(COORDINATION, "a ttl or lease"),
                false => Feature(TRANSACTIONS, "a transaction"),
            };
            let is_batch = matches!(operation, Operation::BatchExpiring(_));
            let route = if is_batch { Part(it.partition, Some(it)) } else { Home(it) };
            (counted(Label::Commit), Commit(it), Some(level), route, Ambiguous)
        }
        Operation::Reserve(it) => {
            (counted(Label::Reserve), AsCommit(it.commit.as_ref()), None, Part(it.partition, it.commit.as_ref()), Ambiguous)
        }
        Operation::Validate(it) => {
            let (checks, retry) = (it.commit.as_ref(), Reread(Consistency::Linearizable.number(), false));
            (counted(Label::Validate), AsCommit(checks), None, Part(it.partition, checks), retry)
        }
        // The coordinator has checked the level.
        Operation::Participate(it) => (uncounted("transaction"), Node, None, Partition(it.partition), Ambiguous),

        Operation::Restore(it) => {
            use restore::Step::{Begin, Check, Finish, Records};
            let (permission, level) = match it.step {
                // One audit record for each partition, and not for each block.
                Some(Begin(_)) => (AdminAudited(Audit::Restore(it.partition)), RESTORE),
                Some(Check(_) | Records(_) | Finish(_)) | None => (Admin, RESTORE),
            };
            let level = Some(Feature(level, "restoring into a running cluster"));
            (uncounted("restore"), permission, level, Partition(it.partition), Ambiguous)
        }
    };
    Description { name, permission, level, route, priority: Client, retry }
}

#[inline(always)]
#[rustfmt::skip]
fn describe_step(step: &Step) -> Description<'_> {
    use Needs::{Lock, Node, Read, ReadWrite, Watch, Write, WriteAll};
    use lease_call::Action::{Attach, Describe, GrantMs, Release, Renew, Revoke};
    let coordination = |feature| Some(Feature(COORDINATION, feature));
    let (name, permission, level, priority, retry) = match step {
        Step::Acquire(it) => {
            (counted(Label::Lock), Lock(&it.key), coordination("a lock or election"), Waiting, Ambiguous)
        }
        Step::SetTtl(it) => (counted(Label::SetTtl), Write(&it.key), coordination("a ttl"), Client, Ambiguous),
        Step::Increment(it) => {
            let level = Some(Feature(KEEP_TTL, "an increment with ttl or keep_ttl"));
            (counted(Label::Increment), ReadWrite(&it.key), level, Client, Ambiguous)
        }
        Step::IncrementWithin(it) => {
            let level = Some(Feature(EVICTION, "an increment within a value"));
            (counted(Label::Increment), ReadWrite(&it.key), level, Client, Ambiguous)
        }
        Step::ReadTtls(it) => {
            // A stale read must not wait for the metadata group.
            let level = coordination("a ttl").filter(|_| it.consistency != Consistency::Stale.number());
            (counted(Label::Ttl), Read(&it.keys, &[]), level, Client, Reread(it.consistency, it.nearest))
        }
        Step::Lease(it) => match it.action {
            // Leases need write permission. Other users cannot guess a lease's random id.
            Some(GrantMs(_) | Renew(_) | Revoke(_)) | None => {
                (counted(Label::Lease), WriteAll(&[]), coordination("a lease"), Client, Ambiguous)
            }
            Some(Attach(_) | Release(_) | Describe(_)) => {
                (uncounted("lease"), Node, coordination("a lease"), Client, Ambiguous)
            }
        },
        Step::Subscribe(it) => {
            (counted(Label::Watch), Watch(it.filter.as_slice()), coordination("a watch"), Client, Ambiguous)
        }
        // A grant that covers the queue's prefix covers all its keys.
        Step::Claim(it) => {
            (counted(Label::Claim), ReadWrite(&it.queue), Some(Feature(KEY_GROUPS, "a queue")), Waiting, Ambiguous)
        }
        Step::InspectQueue(it) => {
            let (label, priority) = if it.wait_ms == 0 { (Label::QueueStats, Client) } else { (Label::Claim, Waiting) };
            (counted(label), Read(from_ref(&it.queue), &[]), Some(Feature(KEY_GROUPS, "a queue")), priority, Safe)
        }
        Step::Declare(_) | Step::Recall(_) => {
            (uncounted("key_groups"), Node, Some(Feature(KEY_GROUPS, "a key group")), Client, Ambiguous)
        }
        // Its holder can delay writes.
        Step::RenewCacheLease(_) => {
            (uncounted("cache_lease"), Node, Some(Feature(CACHE_LEASES, "a read cache")), Waiting, Safe)
        }
        Step::Poll(it) => (uncounted("poll"), Watch(&it.filters), coordination("a watch"), Poll, Safe),
    };
    Description { name, permission, level, route: Route::Coordination(step), priority, retry }
}

fn unknown() -> Description<'static> {
    Description {
        name: uncounted("unknown"),
        permission: Needs::Unknown,
        level: None,
        route: Route::Unknown,
        priority: Client,
        retry: Ambiguous,
    }
}

/// About how many bytes an operation takes while it is in flight.
pub(crate) fn weight(execute: &Execute) -> usize {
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
