//! Reconciles the running replicas with the cluster metadata, and restarts them after a disk
//! failure.
//!
//! A failed log or engine accepts no writes until it is reopened, because only recovery shows what
//! is on disk. All replicas are stopped, the failed component is reopened, and they restart in the
//! same process. A corrupt replica stays stopped, and the metadata group is asked to replace it.
//! Corruption of the whole log or of the cluster metadata stops the node; a restart would fail too.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::metadata::Change;
use crate::node::context::{ClusterView, Departed, Departure, Disk};
use crate::node::host::Host;
use crate::node::pinned_views::PinnedViews;
use crate::types::{Error, GroupId, Kind, Result};
use crate::wal::Tag;

/// How often the replicas here are compared with the map although it does not change.
const PERIOD: Duration = Duration::from_secs(2);
/// Between two times that what replicas have left behind is deleted and what they were installed from, so that
/// one flush does for many.
const SWEEP: Duration = Duration::from_secs(5);
/// How long one decision may take.
const DECIDE: Duration = Duration::from_secs(2);
/// How long it waits at least after something went wrong: a start that fails tells of a map as well.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs until it is dropped, or the node is a member no longer.
pub(crate) async fn run(
    cluster: &ClusterView,
    host: &Arc<Host>,
    disk: &Disk,
    backups: &PinnedViews,
    departed: &Departed,
) {
    let mut watch = cluster.metadata.watch();
    // What was left behind at the last start goes at once.
    let (mut cleared, mut sweep) = (false, Instant::now());
    let (mut troubles, mut next_request) = (Troubles::default(), Instant::now());
    let mut departure = departed.subscribe();
    loop {
        if departure.borrow_and_update().is_some() {
            host.stop().await;
            cluster.metadata.stop().await;
            return;
        }
        let state = watch.borrow_and_update().clone();
        let mut trouble = None;
        backups.expire();
        if let Some(failure) = disk.storage.failure() {
            troubles.tell(&failure, "disk failure; reopening storage");
            trouble = reopen(cluster, host, disk, backups).await.err();
            if let Some(damage) = trouble.take_if(|error| error.kind() == Kind::Corruption) {
                // It would be found again and again.
                departed.send_replace(Some(Departure::Damaged(damage.to_string())));
                continue;
            }
            // Whatever was installed and is lost is installed again, by its mark, before marks go.
            sweep = Instant::now() + SWEEP;
        }
        if disk.storage.failure().is_none() {
            let revived = revive_metadata(cluster, disk).await.err();
            if let Some(damage) = revived.as_ref().filter(|error| error.kind() == Kind::Corruption)
            {
                // Without the map the node is nothing, and others are to do without it.
                departed.send_replace(Some(Departure::Damaged(damage.to_string())));
                continue;
            }
            trouble = trouble.or(revived);
            if state.founded() {
                let due = !cleared || disk.storage.staging().unsettled();
                if due && Instant::now() >= sweep {
                    sweep = Instant::now() + SWEEP;
                    let left = host.clear(&state).await.err();
                    cleared = left.is_none();
                    trouble = trouble.or(left);
                }
                let unsettled = host.reconcile(&state).await.err();
                // Something may have been left behind.
                cleared &= unsettled.is_none() && !host.left_something();
                trouble = trouble.or(unsettled);
            }
        }
        // A refusal is a metadata entry too, and so would wake this loop at once.
        if Instant::now() >= next_request && !replace_damaged(cluster, host).await {
            next_request = Instant::now() + PERIOD;
        }
        match trouble {
            Some(error) => {
                troubles.tell(&error, "cannot start all replicas on this node; will retry");
                tokio::time::sleep(PAUSE).await;
            }
            None => troubles.over(),
        }
        tokio::select! {
            // The watch ends with the node.
            _ = watch.changed() => {}
            _ = departure.changed() => {}
            () = host.alarm() => {}
            () = host.pause(PERIOD) => {}
        }
    }
}

/// What goes wrong again and again, told when it begins, when it changes and now and then.
#[derive(Default)]
struct Troubles {
    last: Option<(Kind, Instant)>,
}

impl Troubles {
    /// How often the same trouble is told.
    const AGAIN: Duration = Duration::from_secs(60);

    fn tell(&mut self, error: &Error, what: &str) {
        let told = self
            .last
            .is_some_and(|(kind, when)| kind == error.kind() && when.elapsed() < Self::AGAIN);
        if told {
            tracing::debug!(%error, "{what}");
        } else {
            tracing::error!(%error, "{what}");
            self.last = Some((error.kind(), Instant::now()));
        }
    }

    fn over(&mut self) {
        if self.last.take().is_some() {
            tracing::info!("all replicas on this node are running again");
        }
    }
}

/// Stops everything that uses the disk and opens it anew.
async fn reopen(
    cluster: &ClusterView,
    host: &Arc<Host>,
    disk: &Disk,
    backups: &PinnedViews,
) -> Result<()> {
    host.stop().await;
    cluster.metadata.stop().await;
    backups.clear();
    let (host, storage) = (host.clone(), disk.storage.clone());
    let reopened = tokio::task::spawn_blocking(move || {
        let damaged = host.damage();
        storage.reopen(|group, replica, error| damaged.salvaged(group, replica, error))
    });
    reopened
        .await
        .map_err(|error| Error::internal("opening storage was interrupted").because(error))?
}

async fn revive_metadata(cluster: &ClusterView, disk: &Disk) -> Result<()> {
    let group = cluster.metadata.group();
    if group.health().running && group.damage().is_none() && group.unreadable().is_none() {
        return Ok(());
    }
    let tag = Tag { group: GroupId::Metadata, replica: group.tag().replica };
    cluster.metadata.revive(disk.storage.log(tag)?).await
}

/// Asks for another replica in the place of each that is damaged. False if a request failed.
async fn replace_damaged(cluster: &ClusterView, host: &Host) -> bool {
    let state = cluster.state();
    let all = host.damage().all();
    let here = all
        .iter()
        .filter(|(partition, replica)| state.hosted(**partition, cluster.node) == Some(**replica));
    let asked = here.map(async |(&partition, &replica)| {
        let decided = cluster.decide(&Change::Replace { partition, replica }, DECIDE).await;
        match &decided {
            Ok(_) => tracing::info!(%partition, %replica, "requested a replacement for the corrupt replica"),
            Err(error) if error.kind() == Kind::InvalidArgument => {
                tracing::error!(%partition, %replica, %error, "the corrupt replica cannot be replaced and stays down");
            }
            Err(error) => tracing::debug!(%partition, %replica, %error, "cannot replace the corrupt replica yet"),
        }
        decided.is_ok()
    });
    // At once: a metadata group that does not answer keeps them waiting all the same.
    futures::future::join_all(asked).await.into_iter().all(|granted| granted)
}
