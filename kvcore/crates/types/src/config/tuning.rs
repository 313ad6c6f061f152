//! Cluster settings that can be changed at run time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

const MIB: u64 = 1024 * 1024;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Cluster-wide rebalancing settings, stored in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Tuning {
    /// Concurrent incoming moves per node, 1 to 64. Default: 1.
    pub moves_per_node: u32,
    /// Per-node rate limit for outgoing moves, in bytes per second: 1 MiB to just below 4 GiB. A
    /// node's `snapshot_rate` applies if it is lower, or if this is 0. Default: 0.
    pub move_rate: u64,
    /// Whether new moves are paused. Moves in progress still finish. Default: false.
    pub paused: bool,
    /// Milliseconds after which an unreachable node is marked dead and its replicas are rebuilt
    /// elsewhere: one second to one day. Default: 300,000 (five minutes).
    pub dead_node_timeout_ms: u64,
    /// If this fraction of the live members is unreachable at once, none is marked dead, because a
    /// network failure is more likely. In thousandths, 1 to 1001; 1001 disables the check. Default:
    /// 500. In JSON it is `max_dead_fraction`, 0.5.
    #[serde(rename = "max_dead_fraction", with = "thousandths")]
    pub max_dead_milli: u32,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            moves_per_node: 1,
            move_rate: 0,
            paused: false,
            dead_node_timeout_ms: 300_000,
            max_dead_milli: 500,
        }
    }
}

/// A partial update of [`Tuning`]. Fields that are `None` keep their value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Retune {
    /// See [`Tuning::moves_per_node`].
    pub moves_per_node: Option<u32>,
    /// See [`Tuning::move_rate`].
    pub move_rate: Option<u64>,
    /// See [`Tuning::paused`].
    pub paused: Option<bool>,
    /// See [`Tuning::dead_node_timeout_ms`].
    pub dead_node_timeout_ms: Option<u64>,
    /// See [`Tuning::max_dead_milli`].
    pub max_dead_milli: Option<u32>,
}

impl Tuning {
    /// Returns these settings with the update applied.
    ///
    /// # Errors
    /// `InvalidArgument` naming the setting, its value and its range.
    pub fn changed(&self, change: &Retune) -> Result<Tuning> {
        let tuning = Tuning {
            moves_per_node: change.moves_per_node.unwrap_or(self.moves_per_node),
            move_rate: change.move_rate.unwrap_or(self.move_rate),
            paused: change.paused.unwrap_or(self.paused),
            dead_node_timeout_ms: change.dead_node_timeout_ms.unwrap_or(self.dead_node_timeout_ms),
            max_dead_milli: change.max_dead_milli.unwrap_or(self.max_dead_milli),
        };
        let all = [
            ("moves_per_node", u64::from(tuning.moves_per_node), 1, 64),
            ("dead_node_timeout_ms", tuning.dead_node_timeout_ms, 1000, DAY_MS),
            ("max_dead_milli", u64::from(tuning.max_dead_milli), 1, 1001),
            ("move_rate", tuning.move_rate, MIB, 4 * 1024 * MIB - 1),
        ];
        for (name, value, min, max) in all {
            let disabled = name == "move_rate" && value == 0;
            if !disabled && !(min..=max).contains(&value) {
                return Err(Error::invalid_argument("cluster setting out of range")
                    .with("setting", name)
                    .with("value", value)
                    .with("least", min)
                    .with("most", max));
            }
        }
        Ok(tuning)
    }

    /// How long a node may be unreachable before it is marked dead.
    pub fn dead_node_timeout(&self) -> Duration {
        Duration::from_millis(self.dead_node_timeout_ms)
    }

    /// How long a node counts as newly started. Balancing never lets such nodes make up half of a group.
    #[doc(hidden)]
    pub fn probation(&self) -> Duration {
        self.dead_node_timeout().min(Duration::from_secs(15))
    }

    /// Whether `unreachable` of `alive` members may be marked dead at once.
    pub fn may_mark_dead(&self, unreachable: usize, alive: usize) -> bool {
        unreachable as u64 * 1000 < u64::from(self.max_dead_milli) * alive as u64
    }
}

/// Serializes thousandths as a fraction in human-readable formats.
mod thousandths {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(milli: &u32, to: S) -> Result<S::Ok, S::Error> {
        match to.is_human_readable() {
            true => (f64::from(*milli) / 1000.0).serialize(to),
            false => milli.serialize(to),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        if !from.is_human_readable() {
            return u32::deserialize(from);
        }
        Ok((f64::deserialize(from)? * 1000.0).round() as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn json_has_a_fraction() {
        let tuning = Tuning { max_dead_milli: 1001, ..Tuning::default() };
        let written = serde_json::to_string(&tuning).unwrap();
        assert!(written.contains("\"max_dead_fraction\":1.001"), "{written}");
        assert_eq!(serde_json::from_str::<Tuning>(&written).unwrap(), tuning);
        let whole = Tuning { max_dead_milli: 1000, ..Tuning::default() };
        let written = serde_json::to_string(&whole).unwrap();
        assert_eq!(serde_json::from_str::<Tuning>(&written).unwrap(), whole, "{written}");
    }

    #[test]
    fn unset_fields_are_kept_and_out_of_range_values_rejected() {
        let tuning = Tuning::default();
        assert_eq!(tuning.changed(&Retune::default()).unwrap(), tuning);
        let change = Retune { moves_per_node: Some(8), paused: Some(true), ..Retune::default() };
        let changed = tuning.changed(&change).unwrap();
        assert_eq!((changed.moves_per_node, changed.paused, changed.move_rate), (8, true, 0));
        for bad in [
            Retune { moves_per_node: Some(0), ..Retune::default() },
            Retune { moves_per_node: Some(65), ..Retune::default() },
            Retune { move_rate: Some(1), ..Retune::default() },
            Retune { dead_node_timeout_ms: Some(999), ..Retune::default() },
            Retune { max_dead_milli: Some(0), ..Retune::default() },
        ] {
            let error = tuning.changed(&bad).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains("setting=`"), "{error}");
        }
    }

    #[test]
    fn half_of_the_nodes_are_not_marked_dead_at_once() {
        let tuning = Tuning::default();
        let allowed = [(1, 3), (1, 4), (2, 5), (1, 2), (2, 4), (3, 5)];
        let allowed = allowed.map(|(unreachable, alive)| tuning.may_mark_dead(unreachable, alive));
        assert_eq!(allowed, [true, true, true, false, false, false]);
        let eager = tuning.changed(&Retune { max_dead_milli: Some(1001), ..Retune::default() });
        assert!(eager.unwrap().may_mark_dead(5, 5));
    }
}
