//! Reserves a transaction's keys after a conflict, and releases them when it ends or is cancelled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::executed;
use kvcore_types::transaction::{Part, Priority};
use kvcore_types::{Freshness, PartitionId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{CONCURRENCY, Transaction};
use crate::operations::AsyncClient;

/// The timeouts of a reservation request, which waits for its turn, and of a release.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(2);
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);
/// The pause before a retry if reserving has failed.
const RETRY_DELAY: Duration = Duration::from_millis(5);

type Partitions = watch::Sender<BTreeSet<PartitionId>>;

/// The partitions in which a transaction may have reservations. Dropping it releases them in the background. Left to
/// expire, they would delay the next caller, which may then be cancelled too.
#[derive(Default)]
pub(super) struct Reserved(Option<Partitions>);

impl Transaction {
    /// Waits until the reservations are granted or the transaction is exempt from them. False if no time is left.
    pub(super) async fn wait_for_retry(
        &self,
        reserved: &mut Reserved,
        part: &Part,
        hold: Duration,
    ) -> bool {
        let reserved = reserved.0.get_or_insert_with(|| self.release_on_drop());
        while let Ok(remaining) = self.remaining() {
            match self.reserve(reserved, part, hold, RESERVE_TIMEOUT.min(remaining / 2)).await {
                Some(false) if Instant::now() < self.ticket.exempt_at => continue,
                Some(_) => {}
                None => tokio::time::sleep(RETRY_DELAY).await,
            }
            break;
        }
        self.remaining().is_ok()
    }

    pub(super) async fn release(&self, reserved: Reserved) {
        if let Some(reserved) = &reserved.0 {
            self.reserve(reserved, &Part::default(), Duration::ZERO, RELEASE_TIMEOUT).await;
        }
    }

    fn release_on_drop(&self) -> Partitions {
        let client = self.client.clone();
        let priority = self.ticket.priority;
        let (sender, mut reserved) = watch::channel(BTreeSet::new());
        let release = async move {
            while reserved.changed().await.is_ok() {}
            let parts = reserved.borrow().iter().map(|to| (*to, Part::default())).collect();
            send(&client, parts, priority, Duration::ZERO, RESERVE_TIMEOUT).await;
        };
        self.client.background.spawn(release.boxed());
        sender
    }

    /// Replaces the transaction's reservations by those for `part`.
    async fn reserve(
        &self,
        reserved: &Partitions,
        part: &Part,
        hold: Duration,
        timeout: Duration,
    ) -> Option<bool> {
        // An add causes no conflict, and reserving its key would delay all others who add to it.
        let writes = part.writes.iter().filter(|write| !write.is_add()).cloned().collect();
        let part = Part { checks: part.checks.clone(), writes, ..Part::default() };
        let mut parts = part.split(&self.client.layout(timeout).await.ok()?);
        let wanted: BTreeSet<_> = parts.keys().copied().collect();
        reserved.send_modify(|reserved| {
            parts.extend(reserved.difference(&wanted).map(|to| (*to, Part::default())));
            reserved.extend(&wanted);
        });
        let granted = send(&self.client, parts, self.ticket.priority, hold, timeout).await;
        reserved.send_replace(wanted);
        granted
    }
}

/// An empty part releases. Returns whether all partitions granted the reservation, or `None` if a request failed.
async fn send(
    client: &AsyncClient,
    parts: BTreeMap<PartitionId, Part>,
    priority: Priority,
    hold: Duration,
    timeout: Duration,
) -> Option<bool> {
    let requests = stream::iter(parts).map(|(to, part)| async move {
        let execute = convert::reserve(to, &part, priority, hold).into();
        let executed = client.execute(Some(to), execute, Freshness::default(), timeout).await;
        Some(executed.ok()?.result == Some(executed::Result::Granted(true)))
    });
    let all = requests.buffer_unordered(CONCURRENCY).collect::<Vec<_>>();
    let replies = tokio::time::timeout(timeout, all).await.ok()?;
    replies.into_iter().try_fold(true, |all, granted| Some(granted? && all))
}
