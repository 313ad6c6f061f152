//! Raft's heartbeat interval and election timeout.

use std::time::Duration;

use crate::error::{Error, Result};

const MIN_HEARTBEAT: Duration = Duration::from_millis(10);
const MIN_ELECTION: Duration = Duration::from_millis(100);
const DEFAULT_ELECTION: Duration = Duration::from_secs(1);
const MAX_ELECTION: Duration = Duration::from_secs(10);
/// Connections do not survive much longer round trips, whatever the timers.
const MAX_NETWORK_FACTOR: f64 = 4.0;

/// Raft's timers on one node. Nodes that disagree on them stay consistent, lease reads included, but may hold
/// needless elections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timers {
    /// The interval between a leader's heartbeats. It must exceed the round trip between nodes. Default: 250 ms.
    pub heartbeat: Duration,
    /// The lower bound of the randomized election timeout. Default: 750 ms.
    pub election_min: Duration,
    /// Its upper bound, and how long a follower refuses votes after it has heard from its leader. Default: 1 s.
    pub election_max: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        Timers::scaled_to(DEFAULT_ELECTION)
    }
}

impl Timers {
    /// The timers for the two settings that the CLI and the bindings offer. `election_timeout` is 100 ms to 10 s,
    /// by default 1 s. `heartbeat_interval` is 10 ms to a third of it, by default a quarter.
    ///
    /// # Errors
    /// `InvalidArgument` naming the setting, its value and its range.
    pub fn new(
        heartbeat_interval: Option<Duration>,
        election_timeout: Option<Duration>,
    ) -> Result<Timers> {
        let election = election_timeout.unwrap_or(DEFAULT_ELECTION);
        if !(MIN_ELECTION..=MAX_ELECTION).contains(&election) {
            let allowed = format!("{MIN_ELECTION:?} to {MAX_ELECTION:?}");
            return Err(out_of_range("election_timeout", election, allowed));
        }
        let timers = Timers::scaled_to(election);
        let heartbeat = heartbeat_interval.unwrap_or(timers.heartbeat);
        if !(MIN_HEARTBEAT..=election / 3).contains(&heartbeat) {
            let allowed =
                format!("{MIN_HEARTBEAT:?} to a third of election_timeout ({election:?})");
            return Err(out_of_range("heartbeat_interval", heartbeat, allowed));
        }
        Ok(Timers { heartbeat, ..timers })
    }

    /// Scales a timeout that suits the default heartbeat interval to the longer round trips that these timers allow.
    #[doc(hidden)]
    pub fn for_network(&self, timeout: Duration) -> Duration {
        let factor = self.heartbeat.div_duration_f64(Timers::default().heartbeat);
        timeout.mul_f64(factor.clamp(1.0, MAX_NETWORK_FACTOR))
    }

    fn scaled_to(election: Duration) -> Timers {
        Timers { heartbeat: election / 4, election_min: election * 3 / 4, election_max: election }
    }

    /// Checks timers whose fields were set directly.
    pub(super) fn validate(&self) -> Result<()> {
        if self.heartbeat.is_zero()
            || self.heartbeat.saturating_mul(2) > self.election_min
            || self.election_min >= self.election_max
        {
            return Err(Error::invalid_argument(
                "timers out of order: 2 heartbeats <= election_min < election_max",
            )
            .with("heartbeat_ms", self.heartbeat.as_millis())
            .with("election_min_ms", self.election_min.as_millis())
            .with("election_max_ms", self.election_max.as_millis()));
        }
        Ok(())
    }
}

fn out_of_range(setting: &'static str, value: Duration, allowed: String) -> Error {
    super::cluster::out_of_range(setting, format!("{value:?}"), allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    fn timers(heartbeat: Option<u64>, election: Option<u64>) -> Result<[u128; 3]> {
        let ms = Duration::from_millis;
        let timers = Timers::new(heartbeat.map(ms), election.map(ms))?;
        timers.validate().unwrap();
        Ok([timers.heartbeat, timers.election_min, timers.election_max].map(|at| at.as_millis()))
    }

    #[test]
    fn the_heartbeat_follows_the_election_timeout_unless_it_is_set() {
        assert_eq!(timers(None, None).unwrap(), [250, 750, 1000]);
        assert_eq!(timers(None, Some(100)).unwrap(), [25, 75, 100]);
        assert_eq!(timers(Some(10), None).unwrap(), [10, 750, 1000]);
        assert_eq!(timers(Some(3333), Some(10_000)).unwrap(), [3333, 7500, 10_000]);
    }

    #[test]
    fn a_value_out_of_range_is_named() {
        for (heartbeat, election, named) in [
            (None, Some(99), "setting=`election_timeout` value=`99ms`"),
            (None, Some(u64::MAX), "allowed=`100ms to 10s`"),
            (Some(9), None, "setting=`heartbeat_interval` value=`9ms`"),
            (Some(334), None, "a third of election_timeout (1s)"),
        ] {
            let error = timers(heartbeat, election).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(named), "{error}");
        }
    }
}
