//! The readable part of a corrupt replica: the keys before the first unreadable block, and those after the last.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{BULK_BYTES, Family, Page, PageLimits, View, keys};
use kvcore_types::{GroupId, Result};

/// A view that hides one range of data keys. Supports only ascending pages.
struct GapView {
    view: Arc<dyn View>,
    gap: Range<Vec<u8>>,
}

/// A view of the group in which unreadable keys are absent. Adds a finding that names them.
pub(super) fn readable_part(
    view: Arc<dyn View>,
    group: GroupId,
    findings: &mut Vec<String>,
) -> Result<Arc<dyn View>> {
    let mut gap = keys::data_range(group);
    if narrow(view.as_ref(), &mut gap, false) || narrow(view.as_ref(), &mut gap, true) {
        return Ok(view);
    }
    let show = |key: &[u8]| match key.strip_prefix(&keys::data_prefix(group)) {
        Some(key) => format!("`{}`", key.escape_ascii()),
        None => "the end".into(),
    };
    findings.push(format!(
        "{group} has lost its keys from {} up to {}",
        show(&gap.start),
        show(&gap.end)
    ));
    Ok(Arc::new(GapView { view, gap }))
}

/// Removes readable keys from one end of a range. True if all are readable.
fn narrow(view: &dyn View, range: &mut Range<Vec<u8>>, reverse: bool) -> bool {
    // A page read fails as a whole, so smaller pages get closer to the corrupt block.
    for items in [4096, 64, 2] {
        while let Ok(page) = view.page(
            Family::Data,
            range.clone(),
            reverse,
            PageLimits { items, bytes: BULK_BYTES, whole: 0, head: 0 },
        ) {
            let Some(last) = page.items.last().filter(|_| page.more) else { return true };
            match reverse {
                true => range.end = last.key.to_vec(),
                false => range.start = [&last.key[..], &[0]].concat(),
            }
        }
    }
    false
}

impl View for GapView {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.view.get(family, key)
    }

    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        page_limits: PageLimits,
    ) -> Result<Page> {
        if family != Family::Data {
            return self.view.page(family, range, reverse, page_limits);
        }
        let before = range.start.clone()..range.end.clone().min(self.gap.start.clone());
        let after = range.start.max(self.gap.end.clone())..range.end;
        let first = if before.is_empty() {
            None
        } else {
            Some(self.view.page(family, before, reverse, page_limits)?)
        };
        match first.filter(|page| !page.items.is_empty()) {
            Some(page) => Ok(Page { more: page.more || !after.is_empty(), ..page }),
            None if after.is_empty() => Ok(Page { items: Vec::new(), more: false }),
            None => self.view.page(family, after, reverse, page_limits),
        }
    }
}
