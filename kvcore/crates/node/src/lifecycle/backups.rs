//! Takes the scheduled backups. A member claims each in the metadata, so the schedule outlives any of them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_archive::backup::{BackupOptions, rotation};
use kvcore_client::{AsyncClient, RoutingMode};
use kvcore_rpc::{Monitored, Peer, message};
use kvcore_runtime::blocking;
use kvcore_runtime::os::Owner;
use kvcore_state::metadata::{BackupAttempt, Change};
use kvcore_types::{Error, Kind, Result};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::running::local_caller;
use super::waiting::warn_of_risk;
use crate::context::{ClusterView, Core};
use crate::service::dispatch::Handlers;

const PERIOD: Duration = Duration::from_millis(250);
/// The timeouts of a metadata change or a ping, and of a request of the backup.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A failed backup is repeated after this long, unless the interval is shorter.
const RETRY: Duration = Duration::from_secs(60);
/// How long the others leave a backup to the preferred member.
const YIELD: Duration = Duration::from_secs(3);
/// A backup fails after this long without progress.
const STALL: Duration = Duration::from_secs(300);
/// A backup that began this far in the future shows that the clocks were set back.
const SKEW_MS: u64 = 10_000;
/// The maximum length of a failure message in the metadata.
const FAILURE_CHARS: usize = 500;

/// Runs until it is dropped, if the node has a backup directory.
pub(super) async fn run(core: Arc<Core>, handlers: Arc<Handlers>) {
    let Some(dir) = &core.options.backup.dir else { return };
    let cluster = &core.cluster;
    let schedule = &core.options.backup;
    let requests = &cluster.process.final_backups;
    let mut warned = None;
    let peer = Peer::local(handlers.clone(), local_caller(&core));
    let client =
        AsyncClient::new(RoutingMode::Here(peer), core.options.limits.clone(), core.env.clone());
    let mut due_since = Instant::now();
    let mut seen = 0;
    loop {
        tokio::time::sleep(PERIOD).await;
        let state = cluster.state();
        let last = &state.backup;
        let node = cluster.node;
        // Just after the start, an unavailable partition is no reason to report a failure.
        let serves = handlers.is_ready() || cluster.process.started.elapsed() > RETRY;
        // The others wait for a member that has restarted during its backup.
        let eligible = serves
            && (state.is_active(node) || last.running && last.node == node)
            && !cluster.process.closing.load(Ordering::Relaxed);
        let newer = std::mem::replace(&mut seen, last.number) != last.number;
        let asked = requests.asked.load(Ordering::SeqCst);
        let is_final = requests.is_outstanding();
        if !is_final && (!eligible || newer || !is_due(cluster, last, schedule.interval).await) {
            due_since = Instant::now();
            continue;
        }
        // The same member continues while it succeeds, so that a directory that is not shared has consecutive backups.
        let preferred =
            last.number == 0 || !last.running && (last.node == node) == last.failure.is_none();
        if !is_final && !preferred && due_since.elapsed() < YIELD {
            continue;
        }
        let number = last.number + 1;
        let began_ms = cluster.pool.time().now_ms();
        let claim = Change::BeginBackup { number, node, began_ms };
        if cluster.propose(&claim, PROPOSE_TIMEOUT).await.is_ok() {
            let failure = take(&core, &client, dir, number).await.err();
            match &failure {
                Some(error) if warned.is_none_or(|at: Instant| at.elapsed() >= RETRY) => {
                    warned = Some(Instant::now());
                    warn_of_risk(format!(
                        "the scheduled backup failed; older backups are kept: {error}"
                    ))
                    .await;
                }
                Some(_) => {}
                None => warned = None,
            }
            report(cluster, number, failure).await;
            requests.done.store(asked, Ordering::SeqCst);
        }
    }
}

/// Whether the interval has passed, or the last attempt was interrupted.
async fn is_due(cluster: &ClusterView, last: &BackupAttempt, interval: Duration) -> bool {
    if last.running {
        if last.node == cluster.node {
            return true;
        }
        let peer = cluster.pool.node(last.node);
        let pong = peer.call(message::Ping::default().into(), PROPOSE_TIMEOUT).await;
        return !peer.is_relayed()
            && !pong.and_then(message::Pong::try_from).is_ok_and(|pong| pong.backs_up);
    }
    let wait = if last.failure.is_some() { interval.min(RETRY) } else { interval };
    let now_ms = cluster.pool.time().now_ms();
    Duration::from_millis(now_ms.saturating_sub(last.began_ms)) >= wait
        || last.began_ms.saturating_sub(now_ms) > SKEW_MS
}

/// Writes a backup, and only then deletes older ones.
async fn take(core: &Core, client: &AsyncClient, dir: &Path, number: u64) -> Result<()> {
    let cluster = core.cluster.id;
    let keep = core.options.backup.keep;
    let now_ms = core.cluster.pool.time().now_ms();
    let progress = Arc::new(Notify::new());
    let mut options = BackupOptions::default();
    let notify = progress.clone();
    options.progress = Some(Arc::new(move |_| notify.notify_one()));
    let mut new = dir.to_owned();
    let work = async {
        let prepare = move || {
            let owner = Owner::of(&mut new)?;
            let path = owner.run(|| rotation::prepare(&new, cluster, number, now_ms))?;
            Ok((owner, new, path))
        };
        let (owner, old, path) = blocking(prepare).await?;
        let backup = client.backup_as(owner.clone(), path.clone().into(), options, REQUEST_TIMEOUT);
        let info = Box::pin(backup).await?;
        tracing::info!(?path, keys = info.keys, "wrote a scheduled backup");
        blocking(move || owner.run(|| rotation::prune(&old, cluster, number, keep))).await
    };
    let stalled = async { while tokio::time::timeout(STALL, progress.notified()).await.is_ok() {} };
    let result = tokio::select! {
        result = work => result,
        () = stalled => Err(Error::new(Kind::Timeout, "the backup makes no progress")),
    };
    result.map_err(|error| error.with("backup_dir", dir.display()))
}

/// Records the result. If that keeps failing, another member repeats the backup.
async fn report(cluster: &ClusterView, number: u64, failure: Option<Error>) {
    let failure = failure.map(|error| {
        format!("at {}: {error}", cluster.address).chars().take(FAILURE_CHARS).collect()
    });
    let change = Change::EndBackup { number, failure };
    while cluster.propose(&change, PROPOSE_TIMEOUT).await.is_err()
        && cluster.state().backup.number <= number
    {
        tokio::time::sleep(PERIOD).await;
    }
}
