//! The key layout of the engine.
//!
//! ```text
//! Family::Data   group u16 | user's key
//! Family::Meta   group u16 | tag u8 | rest
//!                            1 replica     which replica the stored group belongs to
//!                            2 applied     how far the log has been applied
//!                            3 session     session u64 | sequence u64: a command's cached response
//!                            4 state       a partition's counters, or the state of the metadata group. Its parts:
//!                                          0 | partition u16: an assignment
//!                                          1 | node u64: a member
//!                                          2: the access policy
//!                            5 transaction 0: the lowest attempt index that may commit
//!                                          1 | attempt: locks and staged writes
//!                                          2 | attempt | participant u16: a commit record
//!                            6 elapsed     elapsed time
//!                            7 expiry      0 | user's key: its expiries
//!                                          1 | deadline u64 | revision u64: the key that expires then
//!                                          2 | lease u64 | revision u64: a key of that lease
//!                            8 lease       lease u64: a lease owned by this partition
//!                            9 watch       0: the journal's header
//!                                          1 | exact u8 | key or prefix: a subscription
//!                                          2 | position u64: the chunk of the journal that ends there
//!                           10 restore     the backup that was or is being restored into the running cluster
//!                           11 split       the revision step, and whether the partition is sealed
//!                           12 key groups  the rules, and the fence of a declaration
//!                           13 queue       0 | a queue's key prefix: its counts, and the ends of its lists
//!                                          1 | a job's state key: its neighbours in a list
//!                           14 stop        the number of the cluster's last stop
//!                           15 frozen      the prefixes that restores are replacing
//! ```
//!
//! An attempt is one try to commit a transaction: home partition u16 | index u64 | nonce u64.
//!
//! Numbers are big-endian, so keys sort numerically and each group is one contiguous range. A
//! partition's group number is its partition number; `0xFFFF` is the metadata group. User keys keep
//! their order within a partition. Higher layers define the values.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use kvcore_types::transaction::AttemptId;
use kvcore_types::{GroupId, PartitionId, Result, SessionId, limits};

use super::{Family, Ranges, View};

const METADATA: u16 = 0xFFFF;
const GROUP_BYTES: usize = 2;

/// `replicas` relies on this tag being the lowest: a group's replica record is its first. `records_range`
/// relies on these two being the lowest.
const REPLICA: u8 = 1;
const APPLIED: u8 = 2;
const SESSION: u8 = 3;
const STATE: u8 = 4;
const TRANSACTION: u8 = 5;
const ELAPSED: u8 = 6;
const EXPIRY: u8 = 7;
const LEASE: u8 = 8;
const WATCH: u8 = 9;
const RESTORE: u8 = 10;
const SPLIT: u8 = 11;
const KEY_GROUPS: u8 = 12;
const QUEUE: u8 = 13;
const STOP: u8 = 14;
const FROZEN: u8 = 15;

/// The prefix of a group's user keys in [`Family::Data`].
pub fn data_prefix(group: GroupId) -> [u8; GROUP_BYTES] {
    number(group).to_be_bytes()
}

/// The stored form of a user key in [`Family::Data`].
pub fn data(group: GroupId, key: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(GROUP_BYTES + key.len());
    stored.put_slice(&data_prefix(group));
    stored.put_slice(key);
    stored
}

/// All of a group's keys in [`Family::Data`].
pub fn data_range(group: GroupId) -> Range<Vec<u8>> {
    let end = match number(group).checked_add(1) {
        Some(next) => next.to_be_bytes().to_vec(),
        // Only a longer run of 0xFF sorts above every valid key.
        None => vec![0xFF; GROUP_BYTES + limits::KEY_BYTES + 1],
    };
    data(group, &[])..end
}

/// The user's key of a key found in [`Family::Data`], or `None` for bytes that this layout does not
/// write. Shares the memory of `stored`.
pub fn user_key(stored: &Bytes) -> Option<Bytes> {
    (stored.len() >= GROUP_BYTES).then(|| stored.slice(GROUP_BYTES..))
}

/// All of a group's records in [`Family::Meta`].
pub fn meta_range(group: GroupId) -> Range<Vec<u8>> {
    meta(group, u8::MIN)..meta(group, u8::MAX)
}

/// A group's records in [`Family::Meta`], except the replica ID and the applied position.
pub fn records_range(group: GroupId) -> Range<Vec<u8>> {
    meta(group, SESSION)..meta(group, u8::MAX)
}

/// All key ranges of a group.
pub fn stored(group: GroupId) -> Ranges {
    vec![(Family::Data, data_range(group)), (Family::Meta, meta_range(group))]
}

/// The key of a group's replica ID in [`Family::Meta`].
pub fn replica(group: GroupId) -> Vec<u8> {
    meta(group, REPLICA)
}

/// The key of a group's applied position in [`Family::Meta`].
pub fn applied(group: GroupId) -> Vec<u8> {
    meta(group, APPLIED)
}

/// The key of a command's cached response in [`Family::Meta`]. A session's responses sort by sequence.
pub fn session(group: GroupId, session: SessionId, sequence: u64) -> Vec<u8> {
    let mut stored = meta(group, SESSION);
    stored.put_u64(session.0);
    stored.put_u64(sequence);
    stored
}

/// All of a group's session records in [`Family::Meta`].
pub fn session_range(group: GroupId) -> Range<Vec<u8>> {
    meta(group, SESSION)..meta(group, SESSION + 1)
}

/// The session and sequence of a session record's key, or `None` for any other key.
pub fn parse_session(stored: &[u8]) -> Option<(SessionId, u64)> {
    let (_, rest) = stored.split_first_chunk::<GROUP_BYTES>()?;
    let (&[tag], rest) = rest.split_first_chunk::<1>()?;
    let (session, rest) = rest.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    (tag == SESSION && rest.is_empty())
        .then(|| (SessionId(u64::from_be_bytes(*session)), u64::from_be_bytes(*sequence)))
}

/// The key of a group's state record in [`Family::Meta`].
pub fn state(group: GroupId) -> Vec<u8> {
    meta(group, STATE)
}

/// The key of a part of the metadata.
pub fn metadata_part(kind: u8, id: &[u8]) -> Vec<u8> {
    tagged(GroupId::Metadata, STATE, &[kind], id)
}

/// All of a partition's transaction records in [`Family::Meta`].
pub fn transaction_range(group: GroupId) -> Range<Vec<u8>> {
    meta(group, TRANSACTION)..meta(group, TRANSACTION + 1)
}

/// The key of the lowest attempt index that may still commit.
pub fn attempt_floor(group: GroupId) -> Vec<u8> {
    [meta(group, TRANSACTION), vec![0]].concat()
}

/// The key of a prepared transaction.
pub fn prepared(group: GroupId, attempt: AttemptId) -> Vec<u8> {
    attempt_record(group, 1, attempt)
}

/// The key of a commit record.
pub fn committed(group: GroupId, attempt: AttemptId, participant: PartitionId) -> Vec<u8> {
    let mut stored = attempt_record(group, 2, attempt);
    stored.put_u16(participant.0);
    stored
}

fn attempt_record(group: GroupId, kind: u8, attempt: AttemptId) -> Vec<u8> {
    let mut stored = meta(group, TRANSACTION);
    stored.put_u8(kind);
    stored.put_u16(attempt.home.0);
    stored.put_u64(attempt.index);
    stored.put_u64(attempt.nonce);
    stored
}

/// The key of a partition's elapsed time.
pub fn elapsed_time(group: GroupId) -> Vec<u8> {
    meta(group, ELAPSED)
}

/// The expiry records of all keys, without their indexes.
pub fn expiry_range(group: GroupId) -> Range<Vec<u8>> {
    tagged(group, EXPIRY, &[0], &[])..tagged(group, EXPIRY, &[1], &[])
}

/// The key of the expiry record of a user's key.
pub fn expiry(group: GroupId, key: &[u8]) -> Vec<u8> {
    tagged(group, EXPIRY, &[0], key)
}

/// A key in the index by deadline and revision.
pub fn by_deadline(group: GroupId, numbers: [u64; 2]) -> Vec<u8> {
    tagged(group, EXPIRY, &[1], numbers.map(u64::to_be_bytes).as_flattened())
}

/// A key in the index by lease and revision.
pub fn by_lease(group: GroupId, numbers: [u64; 2]) -> Vec<u8> {
    tagged(group, EXPIRY, &[2], numbers.map(u64::to_be_bytes).as_flattened())
}

/// The records of all leases.
pub fn lease_range(group: GroupId) -> Range<Vec<u8>> {
    meta(group, LEASE)..meta(group, LEASE + 1)
}

/// The key of a lease's record.
pub fn lease(group: GroupId, lease: u64) -> Vec<u8> {
    tagged(group, LEASE, &[], &lease.to_be_bytes())
}

/// The key of the journal's header.
pub fn journal_header(group: GroupId) -> Vec<u8> {
    tagged(group, WATCH, &[0], &[])
}

/// The records of all subscriptions.
pub fn subscription_range(group: GroupId) -> Range<Vec<u8>> {
    tagged(group, WATCH, &[1], &[])..tagged(group, WATCH, &[2], &[])
}

/// The key of the subscription to a key, or else to a prefix.
pub fn subscription(group: GroupId, exact: bool, key: &[u8]) -> Vec<u8> {
    tagged(group, WATCH, &[1, exact.into()], key)
}

/// The chunks of the journal that end at a position or later.
pub fn journal_from(group: GroupId, position: u64) -> Range<Vec<u8>> {
    tagged(group, WATCH, &[2], &position.to_be_bytes())..tagged(group, WATCH, &[3], &[])
}

/// The key of a partition's restore record.
pub fn restore(group: GroupId) -> Vec<u8> {
    meta(group, RESTORE)
}

/// The key of a partition's split record.
pub fn split(group: GroupId) -> Vec<u8> {
    meta(group, SPLIT)
}

/// The key of a partition's rules for key groups.
pub fn key_groups(group: GroupId) -> Vec<u8> {
    meta(group, KEY_GROUPS)
}

/// The key of the number of the last stop that a partition has logged.
pub fn stop(group: GroupId) -> Vec<u8> {
    meta(group, STOP)
}

/// The key of the prefixes that restores are replacing.
pub fn frozen(group: GroupId) -> Vec<u8> {
    meta(group, FROZEN)
}

/// The key of a queue's record.
pub fn queue(group: GroupId, prefix: &[u8]) -> Vec<u8> {
    tagged(group, QUEUE, &[0], prefix)
}

/// The key of a job's links. They follow the records of all queues.
pub fn job_links(group: GroupId, state_key: &[u8]) -> Vec<u8> {
    tagged(group, QUEUE, &[1], state_key)
}

/// The owner of a partition's stored key, which decides where the key goes in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// The user's key with these bytes.
    Key(&'a [u8]),
    /// The lease with this id.
    Lease(&'a [u8]),
    /// The user's key that is the record's value.
    KeyInValue,
    /// The keys in a chunk of the journal.
    Journal,
    /// A session.
    Session,
    /// A commit decision, stored in the transaction's home partition.
    Decision,
    /// All keys.
    Partition,
    /// Only this Raft group.
    Group,
}

/// The subject of a key of a partition; `None` for bytes that this layout does not write.
pub fn subject(family: Family, stored: &[u8]) -> Option<Subject<'_>> {
    Some(match (family, stored.get(GROUP_BYTES..)?) {
        (Family::Data, key) | (Family::Meta, [EXPIRY, 0, key @ ..] | [QUEUE, 0 | 1, key @ ..]) => {
            Subject::Key(key)
        }
        (_, [LEASE, id @ ..]) => Subject::Lease(id),
        (_, [EXPIRY, 1 | 2, ..]) => Subject::KeyInValue,
        (_, [WATCH, 2, ..]) => Subject::Journal,
        (_, [SESSION, ..]) => Subject::Session,
        (_, [TRANSACTION, 2, ..]) => Subject::Decision,
        (_, [ELAPSED | RESTORE | KEY_GROUPS | STOP | FROZEN] | [WATCH, 0 | 1, ..]) => {
            Subject::Partition
        }
        (_, [REPLICA | APPLIED | STATE | SPLIT] | [TRANSACTION, 0 | 1, ..]) => Subject::Group,
        _ => return None,
    })
}

/// The user's key whose value or expiry a stored key holds.
pub fn value_or_expiry_of(family: Family, stored: &[u8]) -> Option<&[u8]> {
    match (family, stored.get(GROUP_BYTES..)?) {
        (Family::Data, key) | (Family::Meta, [EXPIRY, 0, key @ ..]) => Some(key),
        _ => None,
    }
}

/// Replaces the group prefix of a stored key.
pub fn regrouped(stored: &[u8], group: GroupId) -> Vec<u8> {
    data(group, stored.get(GROUP_BYTES..).unwrap_or_default())
}

fn tagged(group: GroupId, tag: u8, kind: &[u8], rest: &[u8]) -> Vec<u8> {
    [&data_prefix(group)[..], &[tag], kind, rest].concat()
}

/// Every stored group, with the value of its replica record, partitions first. Takes one short read
/// for each group, however much the groups hold.
///
/// # Errors
/// As [`View::scan`].
pub fn replicas(view: &dyn View) -> Result<Vec<(GroupId, Bytes)>> {
    let mut found = Vec::new();
    let mut range = Vec::new()..meta_range(GroupId::Metadata).end;
    while let Some((key, value)) = first(view, range.clone())? {
        let Some((prefix, tag)) = key.split_first_chunk::<GROUP_BYTES>() else { break };
        let prefix = u16::from_be_bytes(*prefix);
        // Skip keys with an invalid group number.
        if let Some(group) = group(prefix)
            && tag == [REPLICA]
        {
            found.push((group, value));
        }
        let Some(next) = prefix.checked_add(1) else { break };
        range.start = next.to_be_bytes().to_vec();
    }
    Ok(found)
}

fn first(view: &dyn View, range: Range<Vec<u8>>) -> Result<Option<(Bytes, Bytes)>> {
    Ok(view.scan(Family::Meta, range, false, 1, usize::MAX)?.pop())
}

fn meta(group: GroupId, tag: u8) -> Vec<u8> {
    let mut stored = Vec::with_capacity(GROUP_BYTES + 1 + 16);
    stored.put_u16(number(group));
    stored.put_u8(tag);
    stored
}

fn number(group: GroupId) -> u16 {
    match group {
        GroupId::Metadata => METADATA,
        GroupId::Partition(partition) => {
            debug_assert!(partition.0 < limits::PARTITION_IDS, "no such partition: {partition}");
            partition.0
        }
    }
}

fn group(number: u16) -> Option<GroupId> {
    match number {
        METADATA => Some(GroupId::Metadata),
        partition => GroupId::from_number(partition.into()),
    }
}

#[cfg(test)]
#[path = "keys_test.rs"]
mod tests;
