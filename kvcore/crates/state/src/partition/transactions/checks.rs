//! Evaluates the checks of a transaction, for apply and for validation without a log entry.

use std::collections::BTreeSet;
use std::ops::Range;

use kvcore_storage::engine::{Family, PageLimits, View, keys};
use kvcore_types::transaction::Check;
use kvcore_types::{GroupId, Outcome, Result, Revision, limits};

use crate::partition::records::REVISION;

/// Keys that are read at once.
const PAGE: usize = 1024;

/// The engine keys of the revision checks.
pub(super) type CheckedKeys = BTreeSet<Vec<u8>>;

/// The state that is checked.
pub(super) trait CheckedState {
    /// The revision of a user's key; 0 if it is absent.
    fn revision(&mut self, key: &[u8]) -> Result<Revision>;

    /// Whether a nonempty range of engine keys holds one that is not named.
    fn has_other_key(&mut self, range: Range<Vec<u8>>, named: &CheckedKeys) -> Result<bool>;
}

/// The outcome if a check does not hold.
pub(super) fn first_failed<B: AsRef<[u8]>>(
    state: &mut dyn CheckedState,
    group: GroupId,
    checks: &[(u32, Check<B>)],
) -> Result<Option<Outcome>> {
    let mut ranges = Vec::new();
    let mut failed = None;
    for &(index, ref check) in checks {
        match check {
            Check::Range { start, end } => {
                ranges.push((start.as_ref(), end.as_ref().map(AsRef::as_ref), index));
            }
            Check::Revision { key, revision } => {
                let current = state.revision(key.as_ref())?;
                if current != *revision {
                    failed = Some(Outcome::CheckFailed { check: index, revision: Some(current) });
                    break;
                }
            }
        }
    }
    if ranges.is_empty() {
        return Ok(failed);
    }
    let named = CheckedKeys::from_iter(checks.iter().filter_map(|(_, check)| match check {
        Check::Revision { key, .. } => Some(keys::data(group, key.as_ref())),
        Check::Range { .. } => None,
    }));
    // In key order, so that overlapping ranges are read once.
    ranges.sort_unstable();
    let mut read_up_to = &[][..];
    for (start, end, check) in ranges {
        let last = end.map_or_else(|| keys::data_range(group).end, |end| keys::data(group, end));
        let range = keys::data(group, start.max(read_up_to))..last;
        if !range.is_empty() && state.has_other_key(range, &named)? {
            return Ok(Some(Outcome::CheckFailed { check, revision: None }));
        }
        let Some(end) = end else { break };
        read_up_to = read_up_to.max(end);
    }
    Ok(failed)
}

/// Whether a range of a view holds a key that is neither named nor ignored. It stops at the first, so it reads few keys
/// besides those. Blocks.
pub(super) fn has_other_key(
    view: &dyn View,
    mut range: Range<Vec<u8>>,
    named: &CheckedKeys,
    ignored: &dyn Fn(&[u8]) -> bool,
) -> Result<bool> {
    let items = (named.len() + 16).min(PAGE);
    let page_limits =
        PageLimits { items, bytes: limits::PAGE_BYTES, whole: REVISION, head: REVISION };
    loop {
        let page = view.page(Family::Data, range.clone(), false, page_limits)?;
        if page.items.iter().any(|item| !named.contains(item.key.as_ref()) && !ignored(&item.key)) {
            return Ok(true);
        }
        match page.items.last().filter(|_| page.more) {
            Some(last) => range.start = [last.key.as_ref(), &[0]].concat(),
            None => return Ok(false),
        }
    }
}
