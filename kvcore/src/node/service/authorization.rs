//! Decides whether a caller may make a request. `Handlers` calls it for every request, from links and gRPC alike.
//!
//! The matches here have no default arm, so a new request or operation does not compile until it is classified.
//! The node that a user contacts makes the decision, and other nodes trust what it forwards.

use crate::client::behind;
use crate::metadata::{Rights, State};
use crate::node::admin::access;
use crate::node::context::Core;
use crate::rpc::convert;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::lease_call::Action;
use crate::rpc::message::request::Body;
use crate::rpc::message::{Commit, Coordinate, Execute, backup, restore};
use crate::types::access::{Permission, Principal, ROOT_USER};
use crate::types::transaction::Access;
use crate::types::{Error, Kind, Result};

/// Who may make a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// Only nodes.
    Node,
    /// Administrators. It changes the cluster and is logged.
    AdminChange,
    /// Administrators.
    AdminRead,
    /// Every user, as far as its grants cover the keys.
    User,
}

/// The class of a request, and its name in logs and metrics.
pub(super) fn classify(request: &Body) -> (Class, &'static str) {
    match request {
        Body::Append(_)
        | Body::AskVote(_)
        | Body::HandOver(_)
        | Body::ReadIndex(_)
        | Body::Confirm(_)
        | Body::Quiesce(_) => (Class::Node, "raft"),
        Body::SnapshotChunk(_) | Body::SnapshotInstall(_) => (Class::Node, "snapshot"),
        Body::Join(_) => (Class::Node, "join"),
        Body::Ping(_) => (Class::Node, "ping"),
        Body::Propose(_) | Body::PrepareLevel(_) | Body::SyncAccess(_) => (Class::Node, "metadata"),
        Body::Execute(execute) if execute.hops > 0 => (Class::Node, "forward"),
        Body::Execute(Execute { operation: Some(Operation::Participate(_)), .. }) => {
            (Class::Node, "transaction")
        }
        Body::Execute(Execute { operation: Some(Operation::Restore(request)), .. }) => {
            match request.step {
                // One audit record for each partition, and not for each block.
                Some(restore::Step::Begin(_)) => (Class::AdminChange, "restore"),
                _ => (Class::AdminRead, "restore"),
            }
        }
        Body::Backup(request) => match request.step {
            Some(backup::Step::Begin(_)) => (Class::AdminChange, "backup"),
            Some(backup::Step::Read(_) | backup::Step::Keep(_)) | None => {
                (Class::AdminRead, "backup")
            }
            Some(backup::Step::Pin(_) | backup::Step::Confirm(_) | backup::Step::Resolve(_)) => {
                (Class::Node, "backup")
            }
        },
        Body::Execute(Execute {
            operation: Some(Operation::Coordinate(Coordinate { step: Some(step) })),
            ..
        }) => match step {
            Step::Acquire(_) => (Class::User, "lock"),
            Step::SetTtl(_) => (Class::User, "set_ttl"),
            Step::ReadTtls(_) => (Class::User, "ttl"),
            Step::Subscribe(_) => (Class::User, "watch"),
            Step::Poll(_) => (Class::User, "poll"),
            Step::Lease(call) => match call.action {
                Some(Action::GrantMs(_) | Action::Renew(_) | Action::Revoke(_)) | None => {
                    (Class::User, "lease")
                }
                Some(Action::Attach(_) | Action::Release(_) | Action::Describe(_)) => {
                    (Class::Node, "lease")
                }
            },
        },
        Body::Execute(execute) => (
            Class::User,
            match &execute.operation {
                Some(Operation::Get(_)) => "get",
                Some(Operation::ReadBatch(batch)) if batch.keys.is_empty() => "scan",
                Some(Operation::GetMany(_) | Operation::ReadBatch(_)) => "get_many",
                Some(Operation::Scan(scan)) if scan.count_only => "count",
                Some(Operation::Scan(_)) => "scan",
                Some(Operation::Put(_)) => "put",
                Some(Operation::Delete(_)) => "delete",
                Some(Operation::Batch(_)) => "batch",
                Some(Operation::Increment(_)) => "increment",
                Some(Operation::Commit(_) | Operation::CommitExpiring(_)) => "commit",
                Some(Operation::Reserve(_)) => "reserve",
                Some(
                    Operation::Participate(_) | Operation::Coordinate(_) | Operation::Restore(_),
                )
                | None => "unknown",
            },
        ),
        Body::Route(_) => (Class::User, "routes"),
        Body::Describe(_) | Body::Check(_) => (Class::User, "status"),
        Body::Manage(_) | Body::ChangeAccess(_) => (Class::AdminChange, "admin"),
        Body::Upgrade(upgrade) if upgrade.finalize => (Class::AdminChange, "admin"),
        Body::Upgrade(_) | Body::Plan(_) | Body::ListAccess(_) => (Class::AdminRead, "admin"),
    }
}

/// Checks a request, and moves it into its user's own retry session.
pub(super) fn authorize(core: &Core, principal: &Principal, request: &mut Body) -> Result<()> {
    if principal.may_be_node() {
        return Ok(());
    }
    // Checked before the policy is read. Root's certificate does not depend on the policy.
    match principal {
        Principal::Anonymous => {}
        Principal::User(name) if **name == *ROOT_USER => {}
        _ => access::check_current(core)?,
    }
    let state = core.state();
    let rights = state.policy.rights(principal)?;
    check(&rights, request).map_err(|error| error.with("user", rights.name))?;
    if let Body::Execute(execute) = request {
        execute.session = rights.session(execute.session);
    }
    Ok(())
}

fn check(rights: &Rights<'_>, request: &Body) -> Result<()> {
    match classify(request).0 {
        Class::Node => return Err(node_only()),
        Class::AdminChange | Class::AdminRead if !rights.is_admin() => {
            return Err(Error::new(Kind::PermissionDenied, "this request needs the admin role"));
        }
        Class::AdminChange | Class::AdminRead | Class::User => {}
    }
    let Body::Execute(execute) = request else { return Ok(()) };
    let covered = |wanted, key: &[u8]| match rights
        .prefixes(wanted)
        .any(|prefix| key.starts_with(prefix))
    {
        true => Ok(()),
        // Without the key, which may be a secret: denials are logged.
        false => Err(Error::new(
            Kind::PermissionDenied,
            format!(
                "no {wanted} permission on the key; an administrator can add it with `distkv role grant`"
            ),
        )),
    };
    let readable = |start: &[u8], end: Option<&[u8]>| match rights
        .prefixes(Permission::Read)
        .any(|prefix| contains(prefix, start, end))
    {
        true => Ok(()),
        false => Err(Error::new(
            Kind::PermissionDenied,
            "no read permission on the whole range; scan within one granted prefix",
        )),
    };
    let transaction = |commit: &Commit| {
        convert::part_of(commit)?.accesses().try_for_each(|access| match access {
            Access::Read(key) => covered(Permission::Read, key),
            Access::Write(key) => covered(Permission::Write, key),
            Access::Range(start, end) => readable(start, end),
        })
    };
    match &execute.operation {
        Some(Operation::Get(get)) => covered(Permission::Read, &get.key),
        Some(Operation::GetMany(many)) => {
            many.keys.iter().try_for_each(|key| covered(Permission::Read, key))
        }
        Some(Operation::ReadBatch(batch)) => {
            batch.keys.iter().try_for_each(|key| covered(Permission::Read, key))?;
            batch.scans.iter().try_for_each(|scan| readable(&scan.start, scan.end.as_deref()))
        }
        Some(Operation::Put(put)) => covered(Permission::Write, &put.key),
        Some(Operation::Delete(delete)) => covered(Permission::Write, &delete.key),
        // An empty batch still writes a log entry and a session.
        Some(Operation::Batch(_)) if rights.prefixes(Permission::Write).next().is_none() => {
            covered(Permission::Write, &[])
        }
        Some(Operation::Batch(batch)) => {
            batch.changes.iter().try_for_each(|change| covered(Permission::Write, &change.key))
        }
        Some(Operation::Scan(scan)) => readable(&scan.start, scan.end.as_deref()),
        // The result reveals the value.
        Some(Operation::Increment(increment)) => {
            covered(Permission::Read, &increment.key)?;
            covered(Permission::Write, &increment.key)
        }
        Some(Operation::Commit(commit) | Operation::CommitExpiring(commit)) => transaction(commit),
        Some(Operation::Coordinate(Coordinate { step: Some(step) })) => match step {
            Step::Acquire(acquire) => covered(Permission::Read, &acquire.key)
                .and_then(|()| covered(Permission::Write, &acquire.key))
                .map_err(|error| Error::new(Kind::PermissionDenied, "a lock needs read and write permission on `_locks/NAME`, and an election on `_elections/NAME`").because(error)),
            Step::SetTtl(set) => covered(Permission::Write, &set.key),
            Step::ReadTtls(read) => read.keys.iter().try_for_each(|key| covered(Permission::Read, key)),
            // A lease is for writers. Its random id keeps other users from it.
            Step::Lease(_) => covered(Permission::Write, rights.prefixes(Permission::Write).next().unwrap_or_default()),
            Step::Subscribe(subscribe) => subscribe.filter.iter().try_for_each(|filter| covered(Permission::Read, &filter.key)),
            Step::Poll(poll) => poll.filters.iter().try_for_each(|filter| covered(Permission::Read, &filter.key)),
        },
        Some(Operation::Reserve(reserve)) => reserve.commit.iter().try_for_each(transaction),
        Some(Operation::Participate(_)) => Err(node_only()),
        // Its class requires the admin role.
        Some(Operation::Restore(_)) => Ok(()),
        Some(Operation::Coordinate(Coordinate { step: None })) | None => {
            Err(Error::new(Kind::Unsupported, "this node does not know the operation; upgrade it"))
        }
    }
}

/// Whether every key from `start` up to `end` has the prefix.
pub(super) fn contains(prefix: &[u8], start: &[u8], end: Option<&[u8]>) -> bool {
    start >= prefix && behind(prefix).is_none_or(|limit| end.is_some_and(|end| end <= &*limit))
}

/// The refusal of a request that only nodes may make.
pub(super) fn node_only() -> Error {
    Error::new(Kind::PermissionDenied, "this request needs a node certificate")
}

/// A caller's name in the audit log.
pub(super) fn user_name(state: &State, principal: &Principal) -> String {
    match principal {
        Principal::Trusted => "(local or plaintext)",
        Principal::Node => "node",
        _ => state.policy.rights(principal).map_or("(unknown)", |rights| rights.name),
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_range_holds_only_keys_with_the_prefix() {
        let bytes = [0, 1, 2, 0xff];
        let mut keys = vec![vec![]];
        keys.extend(
            bytes.iter().flat_map(|&a| bytes.map(|b| vec![a, b]).into_iter().chain([vec![a]])),
        );
        for prefix in &keys {
            assert!(contains(prefix, prefix, behind(prefix).as_deref()));
            for start in &keys {
                for end in keys.iter().map(|end| Some(end.as_slice())).chain([None]) {
                    let mut inside = keys
                        .iter()
                        .filter(|key| *key >= start && end.is_none_or(|end| key.as_slice() < end));
                    assert!(
                        !contains(prefix, start, end) || inside.all(|key| key.starts_with(prefix))
                    );
                }
            }
        }
    }
}
