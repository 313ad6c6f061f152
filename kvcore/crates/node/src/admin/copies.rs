//! What `health` says of the copies outside the cluster: the scheduled backups and the archive.

use std::time::Duration;

use itertools::Itertools;
use kvcore_state::metadata::State;

use crate::context::Reports;

/// The archive is unhealthy once it lags by this much and three intervals. The example alert rule is for the default interval.
const TOLERATED_LAG_MS: u64 = 60_000;

#[derive(Default, Debug)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) archive_lag_ms: Option<u64>,
}

pub(super) fn check(state: &State, pongs: &Reports) -> Findings {
    let mut found = Findings::default();
    check_backups(state, pongs, &mut found);
    check_archive(state, pongs, &mut found);
    found
}

/// The problem if a stop could not write its final record within `drain_limit`.
pub(super) fn slow_upload(pongs: &Reports, drain_limit: Duration) -> Option<String> {
    let upload_ms =
        pongs.values().filter_map(|pong| Some(pong.archive.as_ref()?.upload_ms)).max()?;
    (Duration::from_millis(upload_ms) > drain_limit).then(|| {
        format!(
            "the archive needs about {} s for its next record, so a stop would not finish in time; wait if a base is being uploaded, and otherwise raise drain_timeout and the grace period",
            upload_ms.div_ceil(1000)
        )
    })
}

fn check_backups(state: &State, pongs: &Reports, found: &mut Findings) {
    if pongs.values().any(|pong| pong.backs_up)
        && let Some(cause) = &state.backup.failure
    {
        found.problems.push(format!("the last scheduled backup failed {cause}"));
    }
}

fn check_archive(state: &State, pongs: &Reports, found: &mut Findings) {
    let all = Vec::from_iter(
        pongs.iter().filter_map(|(node, pong)| Some((node, pong.archive.as_ref()?, pong))),
    );
    let Some(interval_ms) = all.iter().map(|copy| copy.1.interval_ms).max() else { return };
    let known = all.iter().filter_map(|copy| copy.1.lag_ms).min();
    // While it is unknown, it is at least the time for which that has been so.
    let lag_ms =
        known.or_else(|| all.iter().filter_map(|copy| copy.2.uptime_ms).max()).unwrap_or(0);
    found.archive_lag_ms = known;
    let everywhere = all.len() == pongs.len();
    if !everywhere {
        found.warnings.push("only some members have an archive, and it is written only while one of them leads; give all the same setting".into());
    } else if !all.iter().map(|copy| copy.1.id).all_equal() {
        found.warnings.push("the members have different archives, of which only the leader's is written; give all the same setting".into());
    }
    let failure =
        all.iter().filter(|copy| !copy.1.failure.is_empty()).max_by_key(|copy| copy.1.lasting);
    let cause = failure.map(|(node, status, _)| {
        let address = state.members.get(node).map_or("a new member", |member| &member.address);
        format!("the archive fails at {address}: {}", status.failure)
    });
    // A deploy that adds the setting must be able to continue.
    if everywhere && lag_ms > TOLERATED_LAG_MS.saturating_add(interval_ms.saturating_mul(3)) {
        let lacks = match known {
            Some(_) => format!(
                "the archive lags by {} s, and a loss of all disks would lose those writes",
                lag_ms / 1000
            ),
            None => "the archive is not known to have a state of this cluster".into(),
        };
        let cause =
            cause.as_deref().unwrap_or("a base may be uploading; otherwise check the leader's log");
        found.problems.push(format!("{lacks}; {cause}"));
    } else if failure.is_some_and(|copy| copy.1.lasting) {
        found.problems.extend(cause);
    } else if known.is_none() && cause.is_none() {
        found.warnings.push("the archive is not yet known to have a state of this cluster".into());
    } else {
        found.warnings.extend(cause);
    }
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::ArchiveStatus;

    use super::*;
    use crate::admin::stop_check::tests::Cluster;

    #[test]
    fn an_upload_that_would_outlast_a_drain_is_a_problem() {
        let mut cluster = Cluster::new(3, &[1, 2, 3]);
        let limit = Duration::from_secs(25);
        assert_eq!(slow_upload(&cluster.pongs, limit), None);
        for (upload_ms, is_slow) in [(25_000, false), (25_001, true)] {
            cluster.pong(2).archive = Some(ArchiveStatus { upload_ms, ..ArchiveStatus::default() });
            assert_eq!(slow_upload(&cluster.pongs, limit).is_some(), is_slow);
        }
    }

    #[test]
    fn an_outage_of_the_archive_is_a_warning_until_the_lag_is_large() {
        let mut cluster = Cluster::new(3, &[1, 2, 3]);
        let mut counts = |nodes: &[u64], lag_ms, failure: &str, lasting| {
            for node in nodes {
                let lag_ms = Some(lag_ms);
                let failure = failure.into();
                cluster.pong(*node).archive = Some(ArchiveStatus {
                    id: 1,
                    lag_ms,
                    failure,
                    lasting,
                    interval_ms: 10_000,
                    upload_ms: 0,
                });
            }
            let found = check(&cluster.state, &cluster.pongs);
            assert_eq!(found.archive_lag_ms, nodes.first().map(|_| lag_ms));
            (found.problems.len(), found.warnings.len())
        };
        assert_eq!(counts(&[], 0, "", false), (0, 0));
        assert_eq!(counts(&[1], 500_000, "", false), (0, 1));
        assert_eq!(counts(&[1, 2, 3], 9000, "", false), (0, 0));
        assert_eq!(counts(&[1, 2, 3], 90_000, "unreachable", false), (0, 1));
        assert_eq!(counts(&[1, 2, 3], 90_001, "unreachable", false), (1, 0));
        assert_eq!(counts(&[1, 2, 3], 9000, "denied", true), (1, 0));
    }
}
