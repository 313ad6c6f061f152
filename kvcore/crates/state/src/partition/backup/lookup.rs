//! Reads a view of a partition by key, for snapshots. Blocks on the disk.

use std::time::Duration;

use kvcore_storage::engine::{Family, keys};
use kvcore_types::{Result, Revision};

use super::export::Export;
use crate::partition::expiry::record::{self, Expires, Record};
use crate::partition::records::{self, Value, parse_optional};
use crate::partition::view::{Pair, Span, parse_page};

impl Export {
    /// The value of a key, with its revision.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        parse_optional(self.view.get(Family::Data, &keys::data(self.group(), key))?)
    }

    /// The revision of a key, and when it expires.
    ///
    /// # Errors
    /// As [`get`](Export::get).
    pub fn expiry(&self, key: &[u8]) -> Result<Option<(Revision, Option<Expires>)>> {
        let Some((_, revision)) = self.get(key)? else { return Ok(None) };
        let stored = self.view.get(Family::Meta, &keys::expiry(self.group(), key))?;
        let record: Record = records::decode_or_default(stored)?;
        Ok(Some((revision, record::find(&record, revision))))
    }

    /// The time from the view's instant until a deadline.
    pub fn time_until(&self, deadline: u64) -> Duration {
        Duration::from_micros(deadline.saturating_sub(self.now))
    }

    /// The first page of a span, and whether more follows.
    ///
    /// # Errors
    /// As [`get`](Export::get).
    pub fn page(&self, span: &Span) -> Result<(Vec<Pair>, bool)> {
        let (range, page_limits) = span.bounds(self.group());
        parse_page(self.view.page(Family::Data, range, span.reverse, page_limits)?)
    }
}
