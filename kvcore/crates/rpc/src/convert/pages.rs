//! Packs scan pages for the wire, and copies received ones out of their packets.

use bytes::{Buf, BufMut, Bytes};
use kvcore_types::{Copier, Error, Result};

use crate::message::{PackedPage, Page, Pair};

/// Bytes per pair in the index of a packed page.
const ENTRY: usize = 20;

/// Converts a page to columnar form.
pub fn pack(page: &Page) -> PackedPage {
    let (key_bytes, value_bytes) = sizes(page);
    let mut keys = Vec::with_capacity(key_bytes);
    let mut values = Vec::with_capacity(value_bytes);
    let mut index = Vec::with_capacity(ENTRY * page.pairs.len());
    for pair in &page.pairs {
        keys.extend_from_slice(&pair.key);
        values.extend_from_slice(&pair.value);
        index.put_u32_le(pair.key.len() as u32);
        index.put_u32_le(pair.value.len() as u32);
        index.put_u32_le(pair.left_out);
        index.put_u64_le(pair.revision);
    }
    PackedPage {
        keys: keys.into(),
        values: values.into(),
        index: index.into(),
        more: page.more,
        consistency: page.consistency.unwrap_or_default(),
        skipped: page.skipped,
    }
}

/// Converts a columnar page to pairs, already [detached](detach).
///
/// # Errors
/// `Internal` if the index does not match the columns.
pub fn unpack(packed: &PackedPage) -> Result<Page> {
    let malformed = || Error::internal("the index of a scan page does not match its contents");
    let take = |column: &mut Bytes, length: u32| match length as usize {
        length if length <= column.len() => Ok(column.split_to(length)),
        _ => Err(malformed()),
    };
    let [mut keys, mut values] =
        [&packed.keys, &packed.values].map(|bytes| Bytes::copy_from_slice(bytes));
    let (entries, rest) = packed.index.as_chunks::<ENTRY>();
    let mut pairs = Vec::with_capacity(entries.len());
    for mut entry in entries.iter().map(|entry| entry.as_slice()) {
        pairs.push(Pair {
            key: take(&mut keys, entry.get_u32_le())?,
            value: take(&mut values, entry.get_u32_le())?,
            left_out: entry.get_u32_le(),
            revision: entry.get_u64_le(),
        });
    }
    if !(rest.is_empty() && keys.is_empty() && values.is_empty()) {
        return Err(malformed());
    }
    let PackedPage { more, consistency, skipped, .. } = *packed;
    Ok(Page { pairs, more, consistency: Some(consistency), skipped })
}

/// Copies the pairs, so that none keeps its packet in memory and no key keeps values there.
pub fn detach(mut page: Page) -> Page {
    let (key_bytes, value_bytes) = sizes(&page);
    let mut keys = Copier::default();
    let mut values = Copier::default();
    for pair in &mut page.pairs {
        pair.key = keys.copy(&pair.key, key_bytes);
        pair.value = values.copy(&pair.value, value_bytes);
    }
    page
}

/// The bytes of a page's keys, and of its values.
fn sizes(page: &Page) -> (usize, usize) {
    let add = |(keys, values), pair: &Pair| (keys + pair.key.len(), values + pair.value.len());
    page.pairs.iter().fold((0, 0), add)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packed_page_round_trips_and_truncated_column_is_rejected(
            pairs in vec((vec(any::<u8>(), 1..9), vec(any::<u8>(), 0..9), any::<(u64, u32)>()), 0..9),
            (more, consistency, skipped) in any::<(bool, u32, u32)>(),
        ) {
            let pairs = pairs.into_iter().map(|(key, value, (revision, left_out))| {
                Pair { key: key.into(), value: value.into(), revision, left_out }
            });
            let page = Page { pairs: pairs.collect(), more, consistency: Some(consistency), skipped };
            let packed = pack(&page);
            prop_assert_eq!(&unpack(&packed).unwrap(), &page);
            prop_assert_eq!(&detach(page.clone()), &page);
            for nth in 0..3 {
                let mut cut = packed.clone();
                let column = [&mut cut.keys, &mut cut.values, &mut cut.index].into_iter().nth(nth).unwrap();
                if let Some(shorter) = column.len().checked_sub(1) {
                    column.truncate(shorter);
                    prop_assert!(unpack(&cut).is_err());
                }
            }
        }
    }
}
