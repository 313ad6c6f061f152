//! Polls free disk space, and stops the node if its data directory was removed or replaced.

use std::time::Duration;

use crate::node::context::{Departed, Departure, Disk};
use crate::node::host::Host;
use crate::node::storage::space::Keeper;
use crate::types::Error;

/// How often the room is looked at. What is agreed on between two looks at a disk that has just filled up
/// must fit into tables in memory, or reads would wait for it as well.
const PERIOD: Duration = Duration::from_millis(50);
/// How often while the room is ample. Should somebody else allocate all of it at once, what is agreed on until the next look
/// still fits into a table.
const CALM: Duration = Duration::from_millis(200);
/// Room is ample with more than so many bytes: no disk is written to as fast as that.
const AMPLE: u64 = 4 * 1024 * 1024 * 1024;

/// Runs until it is dropped. Stops the node if its directory is no longer in place.
pub(crate) async fn run(host: &Host, disk: &Disk, departed: &Departed, mut keeper: Keeper) {
    if disk.storage.directory().is_none() {
        return;
    }
    loop {
        let full = disk.storage.log_is_full();
        let storage = disk.storage.clone();
        let looked = tokio::task::spawn_blocking(move || {
            storage.check_in_place()?;
            keeper.fit(&storage);
            keeper.look(full);
            Ok::<_, Error>(keeper)
        });
        keeper = match looked.await {
            Ok(Ok(keeper)) => keeper,
            Ok(Err(lost)) => {
                departed.send_replace(Some(Departure::Damaged(lost.to_string())));
                return;
            }
            // Only the end of the node ends it.
            Err(_) => return,
        };
        let ample = disk.space.room().is_some_and(|room| room > AMPLE);
        let pause = if ample { host.pause(CALM) } else { tokio::time::sleep(PERIOD) };
        pause.await;
    }
}
