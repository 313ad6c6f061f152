//! Encodes, decodes and lists a partition's stored records.

use std::ops::Range;

use bytes::Bytes;
use kvcore_storage::engine::{Family, Item, PageLimits, View, keys};
use kvcore_types::{Error, GroupId, Kind, Owner, Result, Revision, limits};
use serde::{Deserialize, Serialize};

/// Records that are read at once.
const PAGE: usize = 1024;

/// A partition's revision counter and log time.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) revision: Revision,
    pub(super) time_ms: u64,
}

impl Header {
    pub(super) fn read(view: &dyn View, group: GroupId) -> Result<Header> {
        match view.get(Family::Meta, &keys::state(group))? {
            None => Ok(Header::default()),
            Some(bytes) => postcard::from_bytes(&bytes).map_err(|error| {
                Error::new(Kind::Corruption, "stored partition header does not parse")
                    .with("group", group)
                    .because(error)
            }),
        }
    }
}

/// A value, and the revision that wrote it.
pub type Value = (Bytes, Revision);

/// The length of the revision that precedes each stored value.
pub(super) const REVISION: usize = size_of::<Revision>();

/// Parses a stored value into its value and revision, without copying.
pub(super) fn parse_stored(mut stored: Bytes) -> Result<Value> {
    let (revision, _) = split_stored(&stored)?;
    // A slice would allocate a reference count.
    bytes::Buf::advance(&mut stored, REVISION);
    Ok((stored, revision))
}

/// The revision and the value of a stored value.
pub(super) fn split_stored(stored: &[u8]) -> Result<(Revision, &[u8])> {
    let (revision, value) = stored
        .split_first_chunk::<REVISION>()
        .ok_or_else(|| Error::new(Kind::Corruption, "stored value has no revision"))?;
    Ok((u64::from_le_bytes(*revision), value))
}

pub(super) fn parse_optional(stored: Option<Bytes>) -> Result<Option<Value>> {
    stored.map(parse_stored).transpose()
}

pub(super) fn encode(record: &impl Serialize) -> Result<Vec<u8>> {
    postcard::to_stdvec(record)
        .map_err(|error| Error::internal("a record cannot be encoded").because(error))
}

pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(corrupt)
}

/// Decodes a record that may be absent.
pub(super) fn decode_or_default<T: for<'a> Deserialize<'a> + Default>(
    stored: Option<Bytes>,
) -> Result<T> {
    stored.map_or_else(|| Ok(T::default()), |bytes| decode(&bytes))
}

/// Encodes a record, followed by its owner if it has one.
pub(super) fn encode_owned(record: &impl Serialize, owner: Owner) -> Result<Vec<u8>> {
    if owner == Owner::NONE { encode(record) } else { encode(&(record, owner)) }
}

pub(super) fn decode_owned<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, Owner)> {
    let (record, rest) = postcard::take_from_bytes(bytes).map_err(corrupt)?;
    Ok((record, if rest.is_empty() { Owner::NONE } else { decode(rest)? }))
}

pub(super) fn corrupt(error: postcard::Error) -> Error {
    Error::new(Kind::Corruption, "a stored record does not parse").because(error)
}

fn key_too_short() -> Error {
    Error::new(Kind::Corruption, "a stored key is too short")
}

/// The user's key within an engine key.
pub(super) fn user_key(stored: &Bytes) -> Result<Bytes> {
    keys::user_key(stored).ok_or_else(key_too_short)
}

/// The `N` numbers at the end of an engine key.
pub(super) fn numbers<const N: usize>(key: &[u8]) -> Result<[u64; N]> {
    let mut numbers = [0; N];
    let mut rest = key;
    for number in numbers.iter_mut().rev() {
        let (head, tail) = rest.split_last_chunk().ok_or_else(key_too_short)?;
        *number = u64::from_be_bytes(*tail);
        rest = head;
    }
    Ok(numbers)
}

/// Visits the records of a range in order. Values above `max_value_bytes` are omitted.
pub(super) fn each(
    view: &dyn View,
    mut range: Range<Vec<u8>>,
    max_value_bytes: usize,
    visit: &mut dyn FnMut(&Item) -> Result<()>,
) -> Result<()> {
    let page_limits =
        PageLimits { items: PAGE, bytes: limits::PAGE_BYTES, whole: max_value_bytes, head: 0 };
    loop {
        let page = view.page(Family::Meta, range.clone(), false, page_limits)?;
        page.items.iter().try_for_each(&mut *visit)?;
        match page.items.last().filter(|_| page.more) {
            Some(last) => range.start = [last.key.as_ref(), &[0]].concat(),
            None => return Ok(()),
        }
    }
}
