//! Encodes and lists the records that expiry and watches keep in the engine's meta family.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::engine::{Family, Item, Measure, View};
use crate::types::{Error, Kind, Owner, Result, limits};

/// Records that are read at once.
const PAGE: usize = 1024;

pub(super) fn encode(record: &impl Serialize) -> Result<Vec<u8>> {
    postcard::to_stdvec(record)
        .map_err(|error| Error::internal("a record cannot be encoded").because(error))
}

pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(corrupt)
}

/// The same for a record that may be absent.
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

/// The `N` numbers at the end of an engine key.
pub(super) fn numbers<const N: usize>(key: &[u8]) -> Result<[u64; N]> {
    let (mut numbers, mut rest) = ([0; N], key);
    for number in numbers.iter_mut().rev() {
        let (head, tail) = rest
            .split_last_chunk()
            .ok_or_else(|| Error::new(Kind::Corruption, "a stored key is too short"))?;
        (*number, rest) = (u64::from_be_bytes(*tail), head);
    }
    Ok(numbers)
}

/// Visits the records of a range in order. Values above `whole` bytes are left out.
pub(super) fn each(
    view: &dyn View,
    mut range: Range<Vec<u8>>,
    whole: usize,
    visit: &mut dyn FnMut(&Item) -> Result<()>,
) -> Result<()> {
    let measure = Measure { items: PAGE, bytes: limits::PAGE_BYTES, whole, head: 0 };
    loop {
        let page = view.page(Family::Meta, range.clone(), false, measure)?;
        page.items.iter().try_for_each(&mut *visit)?;
        match page.items.last().filter(|_| page.more) {
            Some(last) => range.start = [last.key.as_ref(), &[0]].concat(),
            None => return Ok(()),
        }
    }
}
