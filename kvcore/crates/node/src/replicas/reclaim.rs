//! Frees the space of deleted keys while the disk is full.

use std::sync::Arc;
use std::time::Duration;

use kvcore_runtime::blocking;

use crate::context::Disk;
use crate::host::Host;

/// The pause between attempts. It doubles with each one that causes the engine to be reopened.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(64);

/// Runs until it is dropped.
pub(crate) async fn run(host: &Host, disk: &Disk) {
    let mut pause = FIRST_PAUSE;
    let mut failed = false;
    let running = Arc::new(());
    while disk.storage.directory().is_some() {
        host.pause(pause).await;
        if !disk.is_full() {
            pause = FIRST_PAUSE;
            failed = false;
            continue;
        }
        let engine = disk.storage.engine();
        let running = Arc::downgrade(&running);
        let attempt = blocking(move || {
            Ok((engine.reclaim(&|| running.strong_count() > 0), engine.failure()))
        });
        if let Ok((Err(error), failure)) = attempt.await {
            failed = true;
            tracing::warn!(%error, "cannot free the space of deleted keys; delete more keys or free disk space");
            pause = if failure.is_some() { LONGEST_PAUSE.min(2 * pause) } else { pause };
        }
        // Not before a failure, or new writes would take the space that the engine needs.
        if failed {
            disk.storage.release_log_spares();
        }
    }
}
