//! Polls the partitions' journals for all watches of a client.
//!
//! Watches form groups. A group keeps one long poll per partition for the watches that are up to date. A second poll, which
//! never waits, serves those that are behind, so a slow watcher delays no other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, executed};
use kvcore_types::watch::{Filter, Journaled};
use kvcore_types::{Bug, Error, Freshness, Kind, Layout, PartitionId, Result, injected};

use super::backoff::{RETRY_DELAY, TIMEOUT};
use super::buffer::{Buffer, Page};
use super::hub::{Group, POLLS};
use crate::operations::{AsyncClient, unexpected};

/// The wait of a long poll: normally, and when [`POLLS`] or more are needed.
const WAIT: Duration = Duration::from_secs(20);
const SHORT_WAIT: Duration = Duration::from_millis(100);
/// The bytes of the journal that a poll reads: normally, and when memory is low.
const PAGE_BYTES: u32 = 256 * 1024;
const SMALL_PAGE_BYTES: u32 = 16 * 1024;
/// The first pause after a failed poll. It doubles up to [`RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(5);

/// Ends the members if the group's task ends first, which happens when the client is closed.
struct Running(AsyncClient, Arc<Group>);

impl Drop for Running {
    fn drop(&mut self) {
        let Running(client, group) = &*self;
        let polled = group.polled.load(Ordering::Relaxed);
        client.background.hub.needed.fetch_sub(polled, Ordering::Relaxed);
        let members = std::mem::take(&mut *group.members.lock());
        for buffer in members {
            buffer.close(Error::new(Kind::Closed, "the watch's client or node is closed"));
        }
    }
}

impl Running {
    /// Polls partitions, and after a split their children, until the group has no members.
    async fn follow_all(&self, partitions: Vec<PartitionId>) {
        let mut following: FuturesUnordered<_> =
            partitions.into_iter().map(|id| self.follow(id)).collect();
        while let Some(Some(children)) = following.next().await {
            following.extend(children.map(|child| self.follow(child)));
        }
    }

    /// Polls one partition. Returns its children if it splits.
    fn follow(&self, partition: PartitionId) -> BoxFuture<'_, Option<[PartitionId; 2]>> {
        let Running(client, group) = self;
        let counts = [&client.background.hub.needed, &group.polled];
        counts.iter().for_each(|count| _ = count.fetch_add(1, Ordering::Relaxed));
        let followed = async move {
            let head = &AtomicU64::new(0);
            let poller = |live| Poller { client, group, partition, head, live }.run();
            let children = tokio::select! {
                biased;
                children = poller(true) => children,
                children = poller(false) => children,
            };
            counts.iter().for_each(|count| _ = count.fetch_sub(1, Ordering::Relaxed));
            children
        };
        followed.boxed()
    }
}

/// Starts polling for a watch.
pub(super) fn start(
    client: &AsyncClient,
    buffer: &Arc<Buffer>,
    layout: &Layout,
) -> Result<Arc<Group>> {
    let (group, is_new) = client.background.hub.join(buffer, layout)?;
    if is_new {
        let partitions = group.leaf.map_or_else(|| layout.leaves().collect(), |leaf| vec![leaf]);
        let running = Running(client.clone(), group.clone());
        client.background.spawn(async move { running.follow_all(partitions).await }.boxed());
    }
    Ok(group)
}

/// The parameters of one poll.
struct Plan {
    after: u64,
    /// Sorted, without duplicates.
    filters: Vec<Arc<Filter>>,
    waits: bool,
}

impl Plan {
    fn covers(&self, other: &Plan) -> bool {
        self.after <= other.after
            && (other.waits || !self.waits)
            && other.filters.iter().all(|filter| self.filters.binary_search(filter).is_ok())
    }
}

/// One of a group's two pollers of a partition.
struct Poller<'a> {
    client: &'a AsyncClient,
    group: &'a Group,
    partition: PartitionId,
    /// The position of the last long poll. Members below it are behind.
    head: &'a AtomicU64,
    /// Whether it serves the members that are up to date, or those that are behind.
    live: bool,
}

impl Poller<'_> {
    /// Polls until the group has no members, or else returns the children that have replaced the partition.
    async fn run(self) -> Option<[PartitionId; 2]> {
        let mut changed = self.group.changed.subscribe();
        let mut failures = 0;
        loop {
            changed.mark_unchanged();
            if self.group.members.lock().is_empty() {
                return None;
            }
            if let Some(layout) =
                self.client.layout.get().filter(|layout| layout.has_split(self.partition))
            {
                return Some(layout.children(self.partition));
            }
            let Some(plan) = self.plan() else {
                drop(changed.changed().await);
                continue;
            };
            if self.live {
                self.head.store(plan.after, Ordering::Relaxed);
            }
            let outdated = async {
                while changed.changed().await.is_ok()
                    && !self.group.members.lock().is_empty()
                    && (!self.live || self.plan().is_none_or(|wanted| plan.covers(&wanted)))
                {
                }
            };
            // Boxed, so that idle pollers stay small.
            let polled = tokio::select! {
                biased;
                polled = self.poll(&plan, failures > 0).boxed() => polled,
                () = outdated => continue,
            };
            match polled {
                Ok(true) => {
                    failures = 0;
                    continue;
                }
                Ok(false) => {}
                Err(error) if error.kind().retryable() => {
                    tracing::debug!(%error, "a poll for changes failed")
                }
                Err(error) => self.fail(&plan, &error).boxed().await,
            }
            tokio::time::sleep(RETRY_DELAY.min(FIRST_RETRY_DELAY * (1 << failures))).await;
            failures = 8.min(failures + 1);
        }
    }

    fn plan(&self) -> Option<Plan> {
        let head = self.head.load(Ordering::Relaxed);
        let mut plan = Plan { after: u64::MAX, filters: Vec::new(), waits: self.live };
        for buffer in self.group.members() {
            if let Some(demand) =
                buffer.demand(self.partition).filter(|demand| (demand.after >= head) == self.live)
            {
                plan.after = plan.after.min(demand.after);
                plan.waits &= !demand.urgent;
                if let Err(at) = plan.filters.binary_search(&buffer.filter) {
                    plan.filters.insert(at, buffer.filter.clone());
                }
            }
        }
        Some(plan).filter(|plan| !plan.filters.is_empty())
    }

    /// `None` if the partition has split.
    async fn request(
        &self,
        filters: &[Arc<Filter>],
        after: u64,
        wait: Duration,
    ) -> Result<Option<message::Polled>> {
        let poll = message::Poll {
            partition: self.partition.0.into(),
            filters: filters.iter().map(|filter| Filter::clone(filter).into()).collect(),
            after,
            bytes: if self.client.background.hub.is_low_on_memory() {
                SMALL_PAGE_BYTES
            } else {
                PAGE_BYTES
            },
            wait_ms: wait.as_millis() as u32,
        };
        let execute = convert::coordinate(Step::Poll(poll)).into();
        // Always the timeout of a long poll, so that a large value can arrive.
        let sent = self.client.send_once(
            Some(self.partition),
            execute,
            Freshness::default(),
            WAIT + TIMEOUT,
        );
        let executed = sent.await?;
        match executed.result {
            Some(executed::Result::Polled(polled)) => Ok(Some(polled)),
            None if executed.leaves.len() > 1 => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// Polls once and offers the result to the members. Returns false if the next poll should back off.
    async fn poll(&self, plan: &Plan, after_failure: bool) -> Result<bool> {
        let hub = &self.client.background.hub;
        let _permit = hub.permits.acquire().await;
        let wait = if hub.needed.load(Ordering::Relaxed) < POLLS { WAIT } else { SHORT_WAIT };
        let after = plan.after + u64::from(after_failure && injected(Bug::DroppedEvent));
        let polled = self
            .request(&plan.filters, after, if plan.waits { wait } else { Duration::ZERO })
            .await?;
        let Some(polled) = polled else { return Ok(true) };
        let mut pages = vec![None; plan.filters.len()];
        for buffer in self.group.members() {
            let Ok(index) = plan.filters.binary_search(&buffer.filter) else { continue };
            let Some(page) = pages.get_mut(index) else { continue };
            let page = page.get_or_insert_with(|| {
                Arc::new(Page::new(matching(&polled, &buffer.filter), &hub.buffered))
            });
            let incomplete = polled.incomplete.iter().find(|gap| gap.filter as usize == index);
            let oldest = incomplete.map_or(0, |gap| gap.oldest);
            buffer.offer(
                self.partition,
                [plan.after, oldest, polled.position],
                page,
                hub.is_low_on_memory(),
            );
        }
        if !self.live {
            self.group.replan();
        }
        Ok(plan.waits || polled.position > plan.after)
    }

    /// Ends the members that a permanent error concerns. A denial may be for only some of the filters.
    async fn fail(&self, plan: &Plan, error: &Error) {
        for filter in plan.filters.chunks(1) {
            let refused = match error.kind() {
                Kind::PermissionDenied => {
                    self.request(filter, u64::MAX, Duration::ZERO).await.err()
                }
                _ => Some(error.duplicate()),
            };
            if let Some(error) = refused.filter(|error| !error.kind().retryable()) {
                let members = self.group.members().into_iter();
                members
                    .filter(|member| filter.contains(&member.filter))
                    .for_each(|member| member.fail(error.duplicate()));
            }
        }
    }
}

/// The changes that match a filter, copied out of their packet.
fn matching(polled: &message::Polled, filter: &Filter) -> Vec<Journaled> {
    let matching = polled.changes.iter().filter(|change| filter.matches(&change.key));
    let copies = matching.map(|change| Journaled {
        position: change.position,
        revision: change.revision,
        key: Bytes::copy_from_slice(&change.key),
        value: change.value.as_deref().map(Bytes::copy_from_slice),
    });
    copies.collect()
}
