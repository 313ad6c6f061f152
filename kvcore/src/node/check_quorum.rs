//! Makes leaders step down that no quorum answers. Otherwise a follower that still hears such a leader would refuse
//! to vote for another. This also ends a leadership transfer that does not complete, since it stops the heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::core::Core;
use crate::raft::Group;

/// The least time between two checks; else half an election timeout.
const PERIOD: Duration = Duration::from_millis(500);
/// Failed checks in a row after which a leader steps down. They are counted, so that a pause of this process is only one.
const MISSES: u32 = 3;
/// The same for a new leader, whose followers first have to sync its vote.
const FIRST_MISSES: u32 = 8;

/// Runs until it is dropped.
pub(super) async fn run(core: Arc<Core>) {
    let period = (core.config.timers.election_max / 2).max(PERIOD);
    let mut misses = BTreeMap::new();
    loop {
        tokio::time::sleep(period).await;
        let before = std::mem::take(&mut misses);
        for group in core.groups_that(Group::leads) {
            let (id, age) = (group.tag().group, group.quorum_age());
            let Some(term) = group.leads_in().filter(|_| age.is_none_or(|age| age > 2 * period))
            else {
                continue;
            };
            let count = before.get(&(id, term)).unwrap_or(&0) + 1;
            misses.insert((id, term), count);
            let limit = if age.is_some() { MISSES } else { FIRST_MISSES };
            if count >= limit
                && let Ok(Ok(true)) = tokio::time::timeout(period, group.step_down(term)).await
            {
                tracing::warn!(group = %id, term, "the leader has lost its quorum and steps down");
            }
        }
    }
}
