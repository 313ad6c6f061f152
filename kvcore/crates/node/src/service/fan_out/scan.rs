//! Merges one page from each leaf into a page of the partition that they have replaced.
//!
//! The merged page ends at the earliest last key of any leaf that has more, so that the next one misses nothing. It is
//! empty only at the end of the range.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::{self, executed};
use kvcore_types::{MemoryPermit, Result};

use super::{FanOut, unexpected};
use crate::service::reads;

/// Minimum page size requested from a leaf.
const MIN_PAGE_BYTES: usize = 4 * 1024;

impl FanOut<'_> {
    pub(super) async fn page(
        self,
        mut scan: message::Scan,
        permit: &MemoryPermit,
    ) -> Result<message::Page> {
        let span = reads::span(&scan);
        let leaves = self.layout.leaves_of(self.partition).count();
        let bytes = (span.bytes / leaves).max(MIN_PAGE_BYTES);
        let mean = span.pairs.div_ceil(leaves);
        permit.grow((2 * bytes * leaves).saturating_sub(span.bytes))?;
        loop {
            // Omit oversized values, or every leaf could return one.
            let each = message::Scan {
                pairs: (mean + 2 * mean.isqrt()).min(span.pairs) as u32,
                bytes: bytes as u32,
                largest: Some(span.largest.min(bytes) as u32),
                count_only: false,
                ..scan.clone()
            };
            let sent = self.broadcast(&|partition| {
                Operation::Scan(message::Scan { partition, ..each.clone() })
            });
            let mut page = merge(pages(sent.await?)?, span.reverse);
            let lacks_value =
                |pair: &message::Pair| (1..=span.largest).contains(&(pair.left_out as usize));
            if let Some(first) = page.pairs.first().filter(|pair| lacks_value(pair)) {
                let more = page.more || page.pairs.len() > 1;
                let start = first.key.clone();
                let end = Bytes::from([&first.key[..], &[0]].concat());
                let partition = self.layout.leaf_of(&start).0.into();
                let single_key = message::Scan {
                    partition,
                    start: start.clone(),
                    end: Some(end.clone()),
                    ..scan.clone()
                };
                let found = pages(self.send(vec![Operation::Scan(single_key)]).await?)?.pop();
                let found = found.ok_or_else(unexpected)?;
                if !found.pairs.is_empty() || !more {
                    permit.grow(reads::page_bytes(&found))?;
                    return Ok(message::Page { more, ..found });
                }
                // The key has been deleted meanwhile.
                match span.reverse {
                    true => scan.end = Some(start),
                    false => scan.start = end,
                }
                continue;
            }
            let mut kept = 0;
            let mut bytes = 0;
            for pair in page.pairs.iter().take(span.pairs).take_while(|pair| !lacks_value(pair)) {
                bytes += pair.key.len() + pair.value.len();
                if bytes > span.bytes && kept > 0 {
                    break;
                }
                kept += 1;
            }
            page.more |= kept < page.pairs.len();
            page.pairs.truncate(kept);
            if scan.count_only {
                page.skipped = page.pairs.drain(..kept.saturating_sub(1)).count() as u32;
            }
            return Ok(page);
        }
    }
}

fn pages(results: Vec<executed::Result>) -> Result<Vec<message::Page>> {
    let page = |result| match result {
        executed::Result::Page(page) => Ok(page),
        _ => Err(unexpected()),
    };
    results.into_iter().map(page).collect()
}

/// Merges the pages, up to the last key that all leaves have covered.
fn merge(pages: Vec<message::Page>, reverse: bool) -> message::Page {
    let unfinished = pages.iter().filter(|page| page.more);
    let ends = unfinished.filter_map(|page| Some(page.pairs.last()?.key.clone()));
    let end = if reverse { ends.max() } else { ends.min() };
    let consistency = pages.iter().filter_map(|page| page.consistency).max();
    let mut sorted = BTreeMap::new();
    for pair in pages.into_iter().flat_map(|page| page.pairs) {
        if end.as_ref().is_none_or(|end| if reverse { pair.key >= end } else { pair.key <= end }) {
            sorted.insert(pair.key.clone(), pair);
        }
    }
    let mut pairs = Vec::from_iter(sorted.into_values());
    if reverse {
        pairs.reverse();
    }
    message::Page { pairs, more: end.is_some(), consistency, skipped: 0 }
}
