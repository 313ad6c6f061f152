//! Polls free disk space, and stops the node if its data directory was removed or replaced.

use std::sync::Arc;
use std::time::Duration;

use kvcore_runtime::spawn_blocking;
use kvcore_types::Error;
use parking_lot::Mutex;

use crate::context::{Departed, Departure, Disk};
use crate::host::Host;
use crate::storage::space::SpaceMonitor;

/// The poll interval. Entries committed between two polls of a disk that has just filled up must fit in the
/// memtables, or reads would stall too.
const PERIOD: Duration = Duration::from_millis(50);
/// The poll interval with ample space. Even if another process allocates all of it at once, the entries committed
/// until the next poll fit in one memtable.
const SLOW_PERIOD: Duration = Duration::from_millis(200);
/// Free space above this is ample: no disk can write that much between two polls.
const AMPLE_BYTES: u64 = 4 * 1024 * 1024 * 1024;

/// Runs until it is dropped. Stops the node if its directory is no longer in place.
pub(crate) async fn run(
    host: &Host,
    disk: &Disk,
    departed: &Departed,
    monitor: &Arc<Mutex<SpaceMonitor>>,
) {
    if disk.storage.directory().is_none() {
        return;
    }
    loop {
        let full = disk.storage.log_is_full();
        let storage = disk.storage.clone();
        let monitor = monitor.clone();
        let polled = spawn_blocking(move || {
            storage.check_in_place()?;
            let mut monitor = monitor.lock();
            monitor.fit(&storage);
            monitor.poll(full);
            Ok::<_, Error>(())
        });
        if let Err(lost) = polled.await.unwrap_or_else(|interrupted| interrupted.resume()) {
            departed.send_replace(Some(Departure::Damaged(lost.to_string())));
            return;
        }
        let ample = disk.space.free_bytes().is_some_and(|free_bytes| free_bytes > AMPLE_BYTES);
        let pause = if ample { host.pause(SLOW_PERIOD) } else { tokio::time::sleep(PERIOD) };
        pause.await;
    }
}
