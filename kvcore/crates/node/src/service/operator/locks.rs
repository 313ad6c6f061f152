//! Lists and breaks locks and elections.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, operate::Action};
use kvcore_state::partition::{Expires, Replica, Span};
use kvcore_types::expiry::{ELECTIONS, Fence, LOCKS};
use kvcore_types::holder::HolderRecord;
use kvcore_types::transaction::prefix_end;
use kvcore_types::{Consistency, Error, Kind, Result, Revision, limits};
use serde::{Deserialize, Serialize};

use super::gather::{Coverage, gather_from_leaders};
use super::{MAX_ROWS, rows};
use crate::context::{Core, KvService};
use crate::replicas::usage::{leaders, partitions};
use crate::service::kv;

/// Maximum size of a holder record.
const RECORD_BYTES: usize = 2048;
/// Longer names are truncated.
const NAME_BYTES: usize = 1024;

/// The deadline of the command that breaks a lock.
const SESSION_MS: u64 = 60_000;

/// The locks and elections that are held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockList {
    /// The locks with the most waiters first, then the oldest.
    pub locks: Vec<LockInfo>,
    /// Whether there are more. Only the first 1,000 of a partition are considered.
    pub more: bool,
    /// The nodes and partitions missing from the report.
    pub coverage: Coverage,
}

/// One lock or election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockInfo {
    /// The first 1,024 bytes of its name.
    pub name: Bytes,
    /// Whether it is an election.
    pub election: bool,
    /// The holder's fencing token.
    pub token: Revision,
    /// The holder's host; `None` for an election, or a lock that was stored without it.
    pub host: Option<String>,
    /// The holder's process id.
    pub pid: Option<u32>,
    /// The holder's label.
    pub label: Option<String>,
    /// A lower bound on the time held. A new or restarted replica counts from the first renewal that it sees.
    pub age_ms: Option<u64>,
    /// The time until it expires, unless it is renewed.
    pub remaining_ms: Option<u64>,
    /// The number of waiting requests.
    pub waiters: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    locks: Vec<LockInfo>,
    more: bool,
    partitions: Vec<u16>,
}

/// Returns whether any were dropped.
fn keep_first(locks: &mut Vec<LockInfo>, limit: u32) -> bool {
    locks.sort_by_key(|lock| Reverse((lock.waiters, lock.age_ms)));
    locks.drain(rows(limit).min(locks.len())..).count() > 0
}

pub(super) async fn local(core: &Core, request: message::ListLocks) -> Result<Part> {
    let _guard = core.inspecting.lock().await;
    let replicas = leaders(&core.cluster, &core.host);
    let mut part = Part { locks: Vec::new(), more: false, partitions: partitions(&replicas) };
    for replica in replicas {
        for kind in [LOCKS, ELECTIONS] {
            let (locks, more) = read(core, replica.clone(), kind, &request.prefix).await?;
            part.locks.extend(locks);
            part.more |= more | keep_first(&mut part.locks, request.limit);
        }
    }
    Ok(part)
}

async fn read(
    core: &Core,
    replica: Arc<Replica>,
    kind: &'static [u8],
    prefix: &[u8],
) -> Result<(Vec<LockInfo>, bool)> {
    let start = Bytes::from([kind, prefix].concat());
    let span = Span {
        end: prefix_end(&start),
        start,
        reverse: false,
        largest: RECORD_BYTES,
        pairs: MAX_ROWS,
        bytes: limits::PAGE_BYTES,
    };
    let (view, _) = replica.read_view_for_page(&span, Consistency::Stale.into()).await?;
    let read = move || {
        let (pairs, more) = view.page(&span)?;
        let locks = pairs.into_iter().map(|pair| {
            let holder =
                serde_json::from_slice::<HolderRecord>(&pair.value).ok().filter(|_| kind == LOCKS);
            let remaining = match view.expiry(&pair.key)? {
                Some((_, Some(Expires::At(deadline)))) => Some(replica.time_until(deadline)),
                _ => None,
            };
            Ok(LockInfo {
                name: pair.key.iter().skip(kind.len()).take(NAME_BYTES).copied().collect(),
                election: kind == ELECTIONS,
                token: pair.revision,
                host: holder.as_ref().map(|holder| holder.host.clone()),
                pid: holder.as_ref().map(|holder| holder.pid),
                label: holder.and_then(|holder| holder.label),
                age_ms: replica.lock_age(pair.revision).map(convert::millis),
                remaining_ms: remaining.map(convert::millis),
                waiters: replica.waiters_of(&pair.key) as u64,
            })
        });
        Ok((locks.collect::<Result<_>>()?, more))
    };
    core.host.reads.scans.read(read).await
}

pub(super) async fn merged(
    core: &Core,
    request: message::ListLocks,
    timeout: Duration,
) -> Result<LockList> {
    core.options.limits.check_prefix(&request.prefix)?;
    let (parts, coverage) =
        gather_from_leaders::<Part>(core, Action::Locks(request.clone()), timeout, |part| {
            &part.partitions
        })
        .await?;
    let more = parts.iter().any(|part| part.more);
    let mut locks = Vec::from_iter(parts.into_iter().flat_map(|part| part.locks));
    let more = more | keep_first(&mut locks, request.limit);
    Ok(LockList { locks, more, coverage })
}

/// Releases a lock if its fencing token matches. Returns whether it did.
pub(super) async fn release(
    service: &KvService,
    request: message::BreakLock,
    timeout: Duration,
) -> Result<bool> {
    if !Fence::is_lock_key(&request.key) || request.token == 0 {
        return Err(Error::invalid_argument(
            "this is not the key and the token of a lock; see `distkv locks`",
        ));
    }
    let delete = message::Delete { key: request.key, if_revision: Some(request.token) };
    let send = |now_ms: u64| {
        let execute = message::Execute {
            session: service.env.entropy.next_u64().max(1),
            sequence: 1,
            not_after_ms: now_ms.saturating_add(SESSION_MS),
            operation: Some(execute::Operation::Delete(delete.clone())),
            ..message::Execute::default()
        };
        kv::send_execute(service, execute, timeout)
    };
    let mut deleted = send(service.env.clock.wall_ms()).await;
    // The partition's log time may be far from this node's clock.
    if let Some(log_time_ms) = deleted.as_ref().err().and_then(Error::log_time_ms) {
        deleted = send(log_time_ms).await;
    }
    match deleted {
        Err(error) if error.kind() == Kind::Conflict => Ok(false),
        deleted => deleted.map(|_| true),
    }
}
