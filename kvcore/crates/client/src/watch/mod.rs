//! Watches. ADR 0022 describes the mechanism.
//!
//! - This file opens a watch, and `listing` runs its initial listing.
//! - `quota` limits the watches that a node runs for gRPC callers.
//! - `buffer` holds one watch's undelivered events and its position.
//! - `hub` groups watches, and `poller` polls the partitions' journals with one request per group.
//! - `cursor` encodes a position as text.
//! - `backoff` holds the timeout of requests and the pause between them.
//!
//! Invariant: a watch advances in a journal only past changes that it has buffered or that do not match it.

mod backoff;
mod buffer;
mod cursor;
pub(super) mod hub;
mod listing;
mod poller;
mod quota;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, executed};
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Freshness, Kind, Layout, PartitionId, Result};
use tokio::time::Instant;

use self::backoff::{TIMEOUT, pause_after};
pub use self::buffer::Event;
use self::buffer::{Buffer, SINGLE, history_lost};
pub use self::cursor::rewrite_cursor;
use self::cursor::{ByPartition, Cursor, Origin};
use self::hub::Group;
use self::quota::Quota;
pub use self::quota::WatchLimits;
use super::operations::{AsyncClient, unexpected};
use super::retry::deadline_after;

/// The parameters of a watch.
#[derive(Clone, Debug)]
pub struct WatchQuery {
    /// The key or prefix.
    pub filter: Filter,
    /// Whether to list the existing keys first.
    pub initial: bool,
    /// Whether to report when the watcher has caught up with the state at the start.
    pub mark_synced: bool,
    /// The cursor to resume from.
    pub cursor: Option<String>,
}

/// An open watch. Dropping it closes it.
pub struct Watch {
    buffer: Arc<Buffer>,
    group: Arc<Group>,
}

impl AsyncClient {
    /// Opens a watch. It gets every change that is made after this returns.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed or foreign cursor; `NotFound` if its history is gone; `Overloaded` for too many
    /// watches; as [`get`](AsyncClient::get).
    pub async fn watch(&self, query: WatchQuery, timeout: Duration) -> Result<Watch> {
        self.watch_within(query, None, timeout).await
    }

    /// As [`watch`](AsyncClient::watch). The watch ends with `Overloaded` if its next events do not fit the quota.
    pub async fn watch_within(
        &self,
        query: WatchQuery,
        quota: Option<Arc<Quota>>,
        timeout: Duration,
    ) -> Result<Watch> {
        self.limits.check_filter(&query.filter)?;
        let filter = query.filter.copied();
        let resumed = query.cursor.map(|text| Cursor::parse(&text, &filter)).transpose()?;
        let (layout, subscribed) = self.subscribe(&filter, timeout).await?;
        let cluster = subscribed
            .values()
            .next()
            .map(|subscription| subscription.cluster.as_ref())
            .unwrap_or_default();
        let now = positions(&subscribed);
        let cursor = match resumed {
            Some(cursor) if cursor.origin.predates_key_group(cluster, &layout, &filter) => {
                return Err(history_lost());
            }
            Some(cursor) => {
                let cursor = cursor.resumed(cluster, &layout, &now)?;
                if cursor
                    .positions
                    .iter()
                    .zip(subscribed.values())
                    .any(|(at, subscription)| at.1 < subscription.oldest)
                {
                    return Err(history_lost());
                }
                cursor
            }
            None => {
                let listed = subscribed.iter().filter(|_| query.initial);
                let listed = listed.map(|(slot, subscription)| (*slot, subscription.revision));
                let origin = Arc::new(
                    Origin::new(cluster, &filter, listed.collect()).with_layout(&layout, &filter),
                );
                Cursor {
                    origin,
                    positions: now.as_slice().into(),
                    listing: query.initial.then(Bytes::new),
                }
            }
        };
        let listing = cursor.listing.clone();
        let buffer =
            Arc::new(Buffer::new(filter, layout.clone(), cursor, query.mark_synced, quota));
        if listing.is_none() {
            buffer.set_targets(&now);
        }
        let group = poller::start(self, &buffer, &layout)?;
        if let Some(after) = listing {
            let client = self.clone();
            let buffer = buffer.clone();
            let group = group.clone();
            let task = async move {
                tokio::select! {
                    biased;
                    () = buffer.ended() => {}
                    listed = AssertUnwindSafe(client.initialize(&buffer, after)).catch_unwind() => match listed {
                        Ok(Ok(())) => group.replan(),
                        Ok(Err(error)) => buffer.fail(error),
                        Err(_) => buffer.fail(Error::internal("the watch's listing panicked")),
                    },
                }
            };
            self.background.spawn(task.boxed());
        }
        Ok(Watch { buffer, group })
    }

    /// Subscribes in each partition that the filter covers. Returns the layout and the replies.
    async fn subscribe(
        &self,
        filter: &Filter,
        timeout: Duration,
    ) -> Result<(Layout, Subscriptions)> {
        let deadline = deadline_after(timeout);
        let remaining = || deadline.saturating_duration_since(Instant::now());
        let mut layout = self.layout(timeout).await?;
        loop {
            let single = layout.single_leaf(filter);
            let rules = Some(layout.rules.version());
            let leaves = single.map_or_else(|| layout.leaves().collect(), |leaf| vec![leaf]);
            let steps = leaves.iter().map(|leaf| {
                let partition = leaf.0.into();
                let filter = Some(filter.clone().into());
                (*leaf, Step::Subscribe(message::Subscribe { partition, filter, rules }))
            });
            let results = self.steps(steps.collect(), Freshness::default(), remaining()).await?;
            let mut subscribed = Subscriptions::new();
            for (leaf, result) in leaves.iter().zip(results) {
                if let Some(executed::Result::Subscribed(reply)) = result {
                    subscribed.insert(if single.is_some() { SINGLE } else { *leaf }, reply);
                }
            }
            if subscribed.len() == leaves.len() {
                return Ok((layout, subscribed));
            }
            // The other partitions have reported a split or a new key group rule.
            let before = std::mem::replace(&mut layout, self.layout(remaining()).await?);
            if before == layout {
                return Err(unexpected());
            }
        }
    }

    /// Runs the listing, and then finds the positions at which the watcher has caught up.
    async fn initialize(&self, buffer: &Buffer, after: Bytes) -> Result<()> {
        self.list(buffer, after).await?;
        // Keys that changed during the listing were left out of it. Their events lie before these positions.
        while buffer.awaits_targets() {
            match self.subscribe(&buffer.filter, TIMEOUT).await {
                Ok((layout, _))
                    if layout.rules.affect_since(buffer.rules, buffer.filter.borrowed()) =>
                {
                    return Err(history_lost());
                }
                Ok((_, all)) => buffer.set_targets(&positions(&all)),
                Err(error) => pause_after(error).await?,
            }
        }
        Ok(())
    }
}

/// The replies to a subscription, by slot.
type Subscriptions = BTreeMap<PartitionId, message::Subscribed>;

fn positions(subscribed: &Subscriptions) -> ByPartition {
    subscribed.iter().map(|(slot, subscription)| (*slot, subscription.position)).collect()
}

impl Watch {
    /// The next event, if one has arrived.
    ///
    /// # Errors
    /// The error that ended the watch, once the buffered events are consumed.
    pub fn try_next(&self) -> Result<Option<Event>> {
        let (event, resumes) = self.buffer.pop()?;
        if resumes {
            self.group.replan();
        }
        Ok(event)
    }

    /// Completes when [`try_next`](Watch::try_next) has an event or an error. It does not keep the watch open.
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        let buffer = self.buffer.clone();
        async move { buffer.ready().await }
    }

    /// The cursor after the last consumed event.
    pub fn cursor(&self) -> String {
        self.buffer.cursor().to_text()
    }

    /// Ends the watch and discards its buffered events.
    pub fn close(&self) {
        self.buffer.close(Error::new(Kind::Closed, "the watch is closed"));
        self.group.leave(&self.buffer);
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.close();
    }
}
