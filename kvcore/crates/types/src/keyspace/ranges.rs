//! Key ranges, and the prefixes reserved for locks and elections.

use bytes::Bytes;

/// The prefix of the keys of locks.
pub const LOCKS: &[u8] = b"_locks/";
/// The prefix of the keys of elections.
pub const ELECTIONS: &[u8] = b"_elections/";

/// The exclusive upper bound of the keys with `prefix`; `None` if unbounded.
pub fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix.get(..=last)?.to_vec();
    *end.last_mut()? += 1;
    Some(end.into())
}

/// Whether a key lies in a range with an inclusive start and an exclusive end.
pub fn within(key: &[u8], start: &[u8], end: Option<&[u8]>) -> bool {
    key >= start && end.is_none_or(|end| key < end)
}
