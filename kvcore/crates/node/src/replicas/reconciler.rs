//! Reconciles the running replicas with the cluster metadata, and restarts them after a disk
//! failure.
//!
//! A failed log or engine accepts no writes until it is reopened, because only recovery shows what
//! is on disk. All replicas are stopped, the failed component is reopened, and they restart in the
//! same process. A corrupt replica stays stopped, and the metadata group is asked to replace it.
//! Corruption of the whole log or of the cluster metadata stops the node; a restart would fail too.

use std::time::Duration;

use kvcore_state::metadata::Change;
use kvcore_storage::wal::Tag;
use kvcore_types::{Error, GroupId, Kind, Result};
use tokio::time::Instant;

use crate::context::{ClusterView, Departed, Departure, Disk};
use crate::host::Host;
use crate::pinned_views::PinnedViews;

/// The reconciliation interval while the metadata does not change.
const PERIOD: Duration = Duration::from_secs(2);
/// The minimum time between cleanups of removed replicas and installed snapshots, so that one flush covers many.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum pause after an error. A failed start also notifies the metadata watch.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs until it is dropped or the node stops serving.
pub(crate) async fn run(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    backups: &PinnedViews,
    departed: &Departed,
) {
    let mut watch = cluster.metadata.watch();
    // Clean up leftovers of the previous run immediately.
    let mut cleared = false;
    let mut next_cleanup = Instant::now();
    let mut error_log = ErrorLog::default();
    let mut next_request = Instant::now();
    let mut failure_log = ErrorLog::default();
    let mut departure = departed.subscribe();
    loop {
        if departure.borrow_and_update().is_some() {
            host.stop().await;
            cluster.metadata.stop().await;
            return;
        }
        let state = watch.borrow_and_update().clone();
        let mut first_error = None;
        backups.expire();
        if let Some(failure) = disk.storage.failure() {
            failure_log.report(&failure, "disk failure; reopening storage");
            host.stop().await;
            cluster.metadata.stop().await;
            // Pinned views would keep a failed engine from closing.
            backups.clear();
            first_error = disk.storage.recover(host.corruption()).await.err();
            if let Some(corruption) = first_error.take_if(|error| error.kind() == Kind::Corruption)
            {
                // A retry would hit the same corruption.
                departed.send_replace(Some(Departure::Damaged(corruption.to_string())));
                continue;
            }
            if first_error.is_none() {
                cluster.pool.restarts().record("storage");
            }
            // Delay the cleanup, so that lost snapshot installs are redone before their markers are deleted.
            next_cleanup = Instant::now() + CLEANUP_INTERVAL;
        }
        if disk.storage.failure().is_none() {
            let restart_error = restart_metadata(cluster, disk).await.err();
            if let Some(corruption) =
                restart_error.as_ref().filter(|error| error.kind() == Kind::Corruption)
            {
                // The node cannot run without its metadata.
                departed.send_replace(Some(Departure::Damaged(corruption.to_string())));
                continue;
            }
            first_error = first_error.or(restart_error);
            if state.is_bootstrapped() {
                let due = !cleared || disk.storage.staging().has_unflushed();
                if due && Instant::now() >= next_cleanup {
                    next_cleanup = Instant::now() + CLEANUP_INTERVAL;
                    let cleanup_error = host.clean_up(&state).await.err();
                    cleared = cleanup_error.is_none();
                    first_error = first_error.or(cleanup_error);
                }
                let reconcile_error = host.reconcile(&state).await.err();
                // Something may have been left behind.
                cleared &= reconcile_error.is_none() && !host.take_needs_cleanup();
                first_error = first_error.or(reconcile_error);
            }
        }
        // A refusal is a metadata entry too, and so would wake this loop at once.
        if Instant::now() >= next_request && !replace_corrupt(cluster, host).await {
            next_request = Instant::now() + PERIOD;
        }
        match first_error {
            Some(error) => {
                error_log.report(&error, "cannot start all replicas on this node; will retry");
                tokio::time::sleep(PAUSE).await;
            }
            None if failure_log.last.is_some() => {
                error_log = ErrorLog::default();
                failure_log.clear();
            }
            None => error_log.clear(),
        }
        tokio::select! {
            // The channels close only on shutdown.
            _ = watch.changed() => {}
            _ = departure.changed() => {}
            () = host.wakeup() => {}
            () = host.pause(PERIOD) => {}
        }
    }
}

/// Logs a recurring error when it first occurs, when its kind changes, and periodically.
#[derive(Default)]
struct ErrorLog {
    last: Option<(Kind, Instant)>,
}

impl ErrorLog {
    const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

    fn report(&mut self, error: &Error, message: &str) {
        let repeated = self.last.is_some_and(|(kind, when)| {
            kind == error.kind() && when.elapsed() < Self::REPEAT_INTERVAL
        });
        if repeated {
            tracing::debug!(%error, "{message}");
        } else {
            tracing::error!(%error, "{message}");
            self.last = Some((error.kind(), Instant::now()));
        }
    }

    fn clear(&mut self) {
        if self.last.take().is_some() {
            tracing::info!("all replicas on this node are running again");
        }
    }
}

async fn restart_metadata(cluster: &ClusterView, disk: &Disk) -> Result<()> {
    let group = cluster.metadata.group();
    if group.health().running && group.corruption().is_none() && group.unreadable().is_none() {
        return Ok(());
    }
    if group.has_panicked() {
        tracing::error!("a task of the metadata replica panicked; restarting the replica");
        cluster.pool.restarts().record("metadata");
    }
    let tag = Tag { group: GroupId::Metadata, replica: group.tag().replica };
    cluster.metadata.restart(disk.storage.log(tag)?).await
}

/// Requests a replacement for each corrupt replica. Returns false if a request failed.
async fn replace_corrupt(cluster: &ClusterView, host: &Host) -> bool {
    let state = cluster.state();
    let all = host.corruption().all();
    let here = all
        .iter()
        .filter(|(partition, replica)| state.hosted(**partition, cluster.node) == Some(**replica));
    let requests = here.map(async |(&partition, &replica)| {
        let result = cluster.propose(&Change::Replace { partition, replica }, PROPOSE_TIMEOUT).await;
        match &result {
            Ok(_) => tracing::info!(%partition, %replica, "requested a replacement for the corrupt replica"),
            Err(error) if error.kind() == Kind::InvalidArgument => {
                tracing::error!(%partition, %replica, %error, "the corrupt replica cannot be replaced and stays down");
            }
            Err(error) => tracing::debug!(%partition, %replica, %error, "cannot replace the corrupt replica yet"),
        }
        result.is_ok()
    });
    // Run concurrently, so that the timeouts overlap if the metadata group is unresponsive.
    futures::future::join_all(requests).await.into_iter().all(|granted| granted)
}
