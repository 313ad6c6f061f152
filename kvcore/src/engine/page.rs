//! One page of scan results. All engines share this size check, so they end a page at the same
//! pair.

use bytes::Bytes;

use crate::types::Copier;

/// How much goes onto a page.
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    /// Pairs at most.
    pub items: usize,
    /// Bytes of keys and values at most, but for the first pair. What is cut off does not count.
    pub bytes: usize,
    /// A value of more bytes than that is cut.
    pub whole: usize,
    /// What is left of a value that is cut, in bytes.
    pub head: usize,
}

impl Measure {
    /// So many pairs and bytes, with nothing cut.
    pub fn of(items: usize, bytes: usize) -> Measure {
        Measure { items, bytes, whole: usize::MAX, head: 0 }
    }
}

/// A pair on a page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The value, or its head if it was cut.
    pub value: Bytes,
    /// How many bytes the whole value has.
    pub length: usize,
}

/// What lies in a range, as far as it was wanted at once.
#[derive(Debug)]
pub struct Page {
    /// The pairs, in order.
    pub items: Vec<Item>,
    /// Whether there are more behind them in the range. Not told if none were wanted.
    pub more: bool,
}

/// A page that is being filled.
pub(super) struct Filling {
    measure: Measure,
    page: Page,
    bytes_left: usize,
    copies: Copier,
}

impl Filling {
    /// An empty page.
    pub(super) fn new(measure: Measure) -> Filling {
        let page = Page { items: Vec::new(), more: false };
        Filling { measure, page, bytes_left: measure.bytes, copies: Copier::default() }
    }

    /// How many bytes of its value the next pair of the range has on the page; none if it does not belong there, and the
    /// page is full. The first does whatever its size, or a scan could not get past it.
    pub(super) fn room(&mut self, key_bytes: usize, value_bytes: usize) -> Option<usize> {
        let Measure { items, whole, head, .. } = self.measure;
        let kept = if value_bytes > whole { head.min(value_bytes) } else { value_bytes };
        let fits = key_bytes.saturating_add(kept) <= self.bytes_left;
        let count = self.page.items.len();
        self.page.more = count >= items || !fits && count > 0;
        (!self.page.more).then_some(kept)
    }

    /// Adds a pair that there is room for.
    pub(super) fn push(&mut self, item: Item) {
        self.bytes_left = self.bytes_left.saturating_sub(item.key.len() + item.value.len());
        self.page.items.push(item);
    }

    /// Adds a copy of a pair that there is room for: its key, what is kept of its value, and how long that is as a whole.
    pub(super) fn copy(&mut self, key: &[u8], head: &[u8], length: usize) {
        // No more than the rest of the page takes, if that is like this pair.
        let pairs = self.measure.items - self.page.items.len();
        let rest = (key.len() + head.len()).saturating_mul(pairs).min(self.bytes_left);
        let (key, value) = (self.copies.copy(key, rest), self.copies.copy(head, rest));
        self.push(Item { key, value, length });
    }

    /// What was added.
    pub(super) fn page(self) -> Page {
        self.page
    }
}
