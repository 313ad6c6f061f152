//! Offline consistency checks of a partition's stored data and log entries.

use kvcore_storage::engine::{Family, View, keys};
use kvcore_types::{Error, GroupId, Kind, PartitionId, Result, Revision};

use super::entry::Entry;
use super::records::{self, Header, parse_stored};
use super::sessions::Sessions;
use super::transactions::{self, Locks};
use super::watch::{self, Feed, Journal};
use super::{expiry, key_groups, split};

/// How many pairs are read at once.
const PAGE: usize = 1024;
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// A partition's totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// The number of sessions.
    pub sessions: usize,
    /// Its revision counter.
    pub revision: Revision,
}

/// Reads and verifies all of a partition's stored state.
///
/// # Errors
/// `Corruption` for the first invalid record; errors of the view.
pub fn audit(view: &dyn View, partition: PartitionId) -> Result<Tally> {
    let group = GroupId::Partition(partition);
    let header = Header::read(view, group)?;
    let mut sessions = Sessions::new(group, usize::MAX);
    sessions.load(view)?;
    split::apply::Record::read(view, group)?;
    key_groups::apply::Record::read(view, group)?;
    transactions::apply::load(&Locks::default(), view, group)?;
    expiry::apply::State::default().load(view, group)?;
    records::each(view, keys::expiry_range(group), usize::MAX, &mut |item| {
        records::decode::<expiry::record::Record>(&item.value).map(drop)
    })?;
    Journal::new(group, Feed::default()).load(view)?;
    records::each(view, keys::journal_from(group, 0), usize::MAX, &mut |item| {
        watch::format::changes(&item.value).map(drop)
    })?;
    let mut tally =
        Tally { sessions: sessions.len(), revision: header.revision, ..Tally::default() };
    let mut range = keys::data_range(group);
    loop {
        let page = view.scan(Family::Data, range.clone(), false, PAGE, PAGE_BYTES)?;
        let Some((last, _)) = page.last() else { return Ok(tally) };
        range.start = [last.as_ref(), &[0]].concat();
        for (key, stored) in &page {
            let (value, revision) = parse_stored(stored.clone())?;
            if revision == 0 || revision > header.revision {
                return Err(Error::new(
                    Kind::Corruption,
                    "stored value has a revision that was never assigned",
                )
                .with("partition", partition)
                .with("revision", revision)
                .with("newest", header.revision));
            }
            let key = keys::user_key(key).unwrap_or_default();
            tally.keys += 1;
            tally.bytes += (key.len() + value.len()) as u64;
        }
    }
}

/// Verifies that a log entry decodes, and returns its number of commands.
///
/// # Errors
/// `Corruption`, `Unsupported`.
pub fn audit_entry(payload: &[u8]) -> Result<usize> {
    Entry::decode(payload).map(|entry| entry.commands.len())
}
