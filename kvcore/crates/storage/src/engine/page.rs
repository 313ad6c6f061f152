//! One page of scan results. All engines share this size check, so they end a page at the same
//! pair.

use bytes::Bytes;
use kvcore_types::{Copier, limits};

/// The size limits of a page.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// The maximum number of pairs.
    pub items: usize,
    /// The maximum bytes of keys and values after truncation. The first pair may exceed it.
    pub bytes: usize,
    /// The maximum length of a value that is returned whole. Longer values are truncated.
    pub whole: usize,
    /// The length of the prefix that is kept of a truncated value.
    pub head: usize,
}

impl PageLimits {
    /// Limits without truncation of values.
    pub fn of(items: usize, bytes: usize) -> PageLimits {
        PageLimits { items, bytes, whole: usize::MAX, head: 0 }
    }

    /// Limits for a page without values.
    pub(super) fn keys(items: usize) -> PageLimits {
        PageLimits { items, bytes: limits::PAGE_BYTES, whole: 0, head: 0 }
    }
}

/// A pair on a page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The value, or its prefix if truncated.
    pub value: Bytes,
    /// The value's untruncated length.
    pub length: usize,
}

/// One page of a range scan.
#[derive(Debug)]
pub struct Page {
    /// The pairs, in order.
    pub items: Vec<Item>,
    /// Whether more pairs follow in the range. Unspecified if the item limit was zero.
    pub more: bool,
}

/// The number of the first keys of a range.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// The keys that were counted.
    pub keys: usize,
    /// The last of them, if more may follow.
    pub last: Option<Bytes>,
}

impl Count {
    pub(super) fn of(Page { mut items, more }: Page) -> Count {
        Count { keys: items.len(), last: items.pop().filter(|_| more).map(|item| item.key) }
    }
}

pub(super) struct PageBuilder {
    limits: PageLimits,
    page: Page,
    bytes_left: usize,
    copies: Copier,
}

impl PageBuilder {
    pub(super) fn new(limits: PageLimits) -> PageBuilder {
        let page = Page { items: Vec::new(), more: false };
        PageBuilder { limits, page, bytes_left: limits.bytes, copies: Copier::default() }
    }

    /// How many bytes of the next pair's value to keep; `None` if the page is full. The first pair always fits, so
    /// that a scan makes progress.
    pub(super) fn admit(&mut self, key_bytes: usize, value_bytes: usize) -> Option<usize> {
        let PageLimits { items, whole, head, .. } = self.limits;
        let kept = if value_bytes > whole { head.min(value_bytes) } else { value_bytes };
        let fits = key_bytes.saturating_add(kept) <= self.bytes_left;
        let count = self.page.items.len();
        self.page.more = count >= items || !fits && count > 0;
        (!self.page.more).then_some(kept)
    }

    /// Adds an admitted pair.
    pub(super) fn push(&mut self, item: Item) {
        self.bytes_left = self.bytes_left.saturating_sub(item.key.len() + item.value.len());
        self.page.items.push(item);
    }

    /// Adds a copy of an admitted pair, given the kept prefix of its value and the full length.
    pub(super) fn copy(&mut self, key: &[u8], head: &[u8], length: usize) {
        // Allocate only enough for the rest of the page, assuming pairs of this size.
        let pairs = self.limits.items - self.page.items.len();
        let rest = (key.len() + head.len()).saturating_mul(pairs).min(self.bytes_left);
        let key = self.copies.copy(key, rest);
        let value = self.copies.copy(head, rest);
        self.push(Item { key, value, length });
    }

    pub(super) fn page(self) -> Page {
        self.page
    }
}
