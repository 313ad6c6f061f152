//! The revision of a stored value, and the text encoding of integer values.

/// Per-partition counter that grows with each applied mutation. An absent key has revision 0; revisions
/// compare only within a partition. A key's revisions keep growing when its partition splits.
pub type Revision = u64;

/// The length of the longest 64-bit integer as text.
const INTEGER_BYTES: usize = 20;

/// Parses decimal digits with an optional minus sign, if they fit an `i64`.
pub fn integer(value: &[u8]) -> Option<i64> {
    // `parse` would accept a plus sign, and any number of leading zeros.
    let plausible = value.len() <= INTEGER_BYTES && !value.starts_with(b"+");
    str::from_utf8(plausible.then_some(value)?).ok()?.parse().ok()
}
