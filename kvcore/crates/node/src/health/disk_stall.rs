//! Detects a disk that has stopped completing log writes. Such a node still answers pings and sends heartbeats, so
//! its peers would never replace it as a leader. The check does no I/O.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_types::config::Timers;
use kvcore_types::{Bug, injected};

use crate::context::Disk;
use crate::host::Host;

const PERIOD: Duration = Duration::from_millis(500);
/// A wait counts as a stall after two election timeouts, but no earlier than this.
const STALL: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(crate) async fn run(host: &Host, disk: &Disk, timers: &Timers) {
    if disk.storage.directory().is_none() {
        return;
    }
    let limit = STALL.max(2 * timers.election_max);
    let mut before = Duration::ZERO;
    loop {
        host.pause(PERIOD).await;
        let waited = disk.storage.log_stalled_for();
        // Two samples, so that a pause of this process is not taken for a stall.
        let stalled = waited >= limit && before >= PERIOD && !injected(Bug::IgnoredStall);
        before = waited;
        match (disk.stalled.swap(stalled, Ordering::Relaxed), stalled) {
            (false, true) => tracing::warn!(
                waited_ms = waited.as_millis() as u64,
                "the disk has stalled; giving up leadership where possible. Check the disk"
            ),
            (true, false) => tracing::info!("the disk is no longer stalled"),
            _ => {}
        }
    }
}
