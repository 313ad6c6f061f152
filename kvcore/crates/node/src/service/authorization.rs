//! Decides whether a caller may make a request. `Handlers` calls it for every request, from links and gRPC alike.
//!
//! `rpc::operation` defines which permission a request needs.
//! The node that a user contacts makes the decision, and other nodes trust what it forwards.

use kvcore_client::prefix_end;
use kvcore_rpc::convert;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::request::Body;
use kvcore_rpc::message::restore::Step;
use kvcore_rpc::message::{Commit, Restore};
use kvcore_rpc::operation::{Needs, describe};
use kvcore_state::metadata::{Rights, State};
use kvcore_types::access::{BACKUP_ROLE, Permission, Principal, ROOT_USER};
use kvcore_types::key_groups::QUEUES;
use kvcore_types::transaction::Access;
use kvcore_types::{Error, Kind, Result};

use crate::admin::access;
use crate::context::ClusterView;

/// Authorizes a request, and scopes its session ids to the user.
pub(super) fn authorize(
    cluster: &ClusterView,
    principal: &Principal,
    request: &mut Body,
) -> Result<()> {
    if principal.may_be_node() {
        return Ok(());
    }
    // Checked before the policy is read. Root's certificate does not depend on the policy.
    match principal {
        Principal::Anonymous => {}
        Principal::User(name) if **name == *ROOT_USER => {}
        _ => access::check_current(cluster)?,
    }
    let state = cluster.state();
    let rights = state.policy.rights(principal)?;
    check(&rights, describe(request).permission)
        .map_err(|error| error.with("user", rights.name))?;
    if let Body::Execute(execute) = request {
        execute.session = rights.session(execute.session);
        if let Some(Operation::Restore(Restore {
            backup: session,
            step: Some(Step::Freeze(_) | Step::Thaw(_)),
            ..
        })) = &mut execute.operation
        {
            *session = rights.session(*session);
        }
    }
    Ok(())
}

fn check(rights: &Rights<'_>, needs: Needs<'_>) -> Result<()> {
    let require = |allowed: bool, message: &str| match allowed {
        true => Ok(()),
        false => Err(Error::new(Kind::PermissionDenied, message)),
    };
    let covered = |wanted, key: &[u8]| {
        if rights.prefixes(wanted).any(|prefix| key.starts_with(prefix)) {
            return Ok(());
        }
        // Omit the key: it may be secret, and denials are logged.
        let subject = match key.starts_with(QUEUES) {
            true => "the key, which is under _queues/NAME/",
            false => "the key",
        };
        let message = format!(
            "no {wanted} permission on {subject}; an administrator can add it with `distkv role grant`"
        );
        Err(Error::new(Kind::PermissionDenied, message))
    };
    let readable = |start: &[u8], end: Option<&[u8]>| {
        let allowed = rights.prefixes(Permission::Read).any(|prefix| contains(prefix, start, end));
        require(allowed, "no read permission on the whole range; scan within one granted prefix")
    };
    let transaction = |commit: &Commit| {
        // Whether an add overflows reveals the value.
        let mut adds = commit.writes.iter().filter(|write| write.add.is_some());
        adds.try_for_each(|write| covered(Permission::Read, &write.key))?;
        convert::part_of(commit)?.accesses().try_for_each(|access| match access {
            Access::Read(key) => covered(Permission::Read, key),
            Access::Write(key) => covered(Permission::Write, key),
            Access::Range(start, end) => readable(start, end),
        })
    };
    let both = |key| covered(Permission::Read, key).and_then(|()| covered(Permission::Write, key));
    match needs {
        Needs::Node | Needs::Member | Needs::NodeAudited(_) => Err(node_only()),
        Needs::Admin | Needs::AdminAudited(_) => {
            require(rights.is_admin(), "this request needs the admin role")
        }
        Needs::Backup | Needs::BackupAudited(_) => require(
            rights.may_back_up(),
            &format!("a backup needs the role admin or {BACKUP_ROLE}"),
        ),
        Needs::User => Ok(()),
        Needs::Read(keys, scans) => {
            keys.iter().try_for_each(|key| covered(Permission::Read, key))?;
            scans.iter().try_for_each(|scan| readable(&scan.start, scan.end.as_deref()))
        }
        Needs::Watch(filters) => {
            filters.iter().try_for_each(|filter| covered(Permission::Read, &filter.key))
        }
        Needs::Write(key) | Needs::WriteAudited(key, _) => covered(Permission::Write, key),
        Needs::ReadWrite(key) => both(key),
        Needs::Lock(key) => both(key).map_err(|error| {
            let message = "a lock needs read and write permission on `_locks/NAME`, \
                           and an election on `_elections/NAME`";
            Error::new(Kind::PermissionDenied, message).because(error)
        }),
        // A request without keys still writes a log entry and a session.
        Needs::WriteAll(_) if rights.prefixes(Permission::Write).next().is_none() => {
            covered(Permission::Write, &[])
        }
        Needs::WriteAll(changes) => {
            changes.iter().try_for_each(|change| covered(Permission::Write, &change.key))
        }
        Needs::Commit(commit) => transaction(commit),
        Needs::AsCommit(commit) => commit.into_iter().try_for_each(transaction),
        Needs::Unknown => {
            Err(Error::new(Kind::Unsupported, "this node does not know the operation; upgrade it"))
        }
    }
}

/// Whether every key from `start` up to `end` has the prefix.
pub(super) fn contains(prefix: &[u8], start: &[u8], end: Option<&[u8]>) -> bool {
    start >= prefix && prefix_end(prefix).is_none_or(|limit| end.is_some_and(|end| end <= &*limit))
}

/// The error for a request that only nodes may make.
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
            assert!(contains(prefix, prefix, prefix_end(prefix).as_deref()));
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
