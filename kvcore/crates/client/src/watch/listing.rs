//! The initial listing of a watch.
//!
//! It reads ahead only while the watcher keeps up. Otherwise it keeps one page, and starts a new scan when that is consumed.

use std::time::Duration;

use bytes::Bytes;
use futures::future::OptionFuture;
use kvcore_types::watch::Filter;
use kvcore_types::{Freshness, Result};
use tokio::time::Instant;

use super::backoff::{TIMEOUT, pause_after};
use super::buffer::Buffer;
use super::quota::Quota;
use crate::kv::pair::Pair;
use crate::kv::scan::{Query, Scan, key_after, prefix_end};
use crate::operations::AsyncClient;

/// How long a listing keeps its scan while a page is not consumed.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);
/// Under a quota: the bytes that a scan reads ahead, and how long it runs before other listings get a turn.
const READ_AHEAD: usize = 2 * 1024 * 1024;
const TIME_SLICE: Duration = Duration::from_secs(1);

impl AsyncClient {
    /// Lists the keys after `after`, and returns when the watcher has consumed them all.
    pub(super) async fn list(&self, buffer: &Buffer, after: Bytes) -> Result<()> {
        let Filter { exact, key } = &*buffer.filter;
        let mut start =
            if after.is_empty() { key.clone() } else { key_after(&after).max(key.clone()) };
        let mut more = if *exact { after.is_empty() } else { start.starts_with(key) };
        while more {
            match self.list_some(buffer, &mut start).await {
                Ok(unfinished) => more = unfinished,
                Err(error) => pause_after(error).await?,
            }
            buffer.listed_consumed().await;
        }
        buffer.end_listing();
        Ok(())
    }

    /// Lists with one scan, and advances `start`. Returns whether more keys may follow.
    async fn list_some(&self, buffer: &Buffer, start: &mut Bytes) -> Result<bool> {
        let permits = OptionFuture::from(buffer.quota.as_deref().map(Quota::listing)).await;
        let Filter { exact, key } = &*buffer.filter;
        // A scan would depend on every partition.
        if *exact {
            let found = self.get(key.clone(), Freshness::default(), TIMEOUT).await?.value;
            let pair = found.map(|(value, revision)| Pair { key: key.clone(), value, revision });
            buffer.push_listed(Vec::from_iter(pair));
            return Ok(false);
        }
        let query = Query {
            start: start.clone(),
            end: prefix_end(key),
            timeout: TIMEOUT,
            ..Query::default()
        };
        let mut scan = Scan::new(self.clone(), query);
        let started = Instant::now();
        if permits.is_some() {
            scan.read_ahead = READ_AHEAD;
        }
        loop {
            let pairs = scan.next().await?;
            let Some(last) = pairs.last() else { return Ok(false) };
            *start = key_after(&last.key);
            if !buffer.push_listed(pairs) || scan.is_finished() {
                return Ok(false);
            }
            let yields = permits.is_some() && started.elapsed() >= TIME_SLICE;
            if yields
                || tokio::time::timeout(STALL_TIMEOUT, buffer.listed_consumed()).await.is_err()
            {
                return Ok(true);
            }
        }
    }
}
