//! The records for rebalancing that are not generated.

use kvcore::api;

use crate::number::{fraction, narrow_optional, thousandths, time, to_i64};
use crate::record::Export;

/// A hypothetical new node, for previewing a rebalance plan.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Newcomer {
    /// Its relative share of the data, 0.01 to 100.
    #[uniffi(default = 1.0)]
    pub weight: f64,
    /// Its failure zone.
    #[uniffi(default = None)]
    pub zone: Option<String>,
}

impl From<Newcomer> for api::Newcomer {
    fn from(Newcomer { weight, zone }: Newcomer) -> api::Newcomer {
        api::Newcomer { weight, zone }
    }
}

/// Cluster-wide settings for rebalancing and dead node detection.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Tuning {
    /// The limit on concurrent replica moves to one node.
    pub moves_per_node: i64,
    /// Each node's rate limit for sending replicas, in bytes per second; 0: the node's own setting.
    pub move_rate: i64,
    /// Whether new moves are paused. Moves in flight still finish.
    pub paused: bool,
    /// How long a node may be unreachable before its replicas are rebuilt elsewhere.
    pub dead_node_timeout_ms: i64,
    /// If this fraction of live members is unreachable at once, none is declared dead: a network fault is more likely.
    pub max_dead_fraction: f64,
}

impl Export<Tuning> for api::Tuning {
    fn export(self) -> Tuning {
        Tuning {
            moves_per_node: to_i64(self.moves_per_node),
            move_rate: to_i64(self.move_rate),
            paused: self.paused,
            dead_node_timeout_ms: to_i64(self.dead_node_timeout_ms),
            max_dead_fraction: fraction(self.max_dead_milli),
        }
    }
}

/// A partial update of [`Tuning`]. Fields that are None keep their value.
#[derive(Clone, Debug, uniffi::Record)]
pub struct TuningChange {
    /// 1 to 64.
    #[uniffi(default = None)]
    pub moves_per_node: Option<i64>,
    /// 1 MiB to just below 4 GiB, or 0.
    #[uniffi(default = None)]
    pub move_rate: Option<i64>,
    /// Whether new moves are paused.
    #[uniffi(default = None)]
    pub paused: Option<bool>,
    /// A second to a day.
    #[uniffi(default = None)]
    pub dead_node_timeout_ms: Option<i64>,
    /// 0.001 to 1.001; the maximum disables the check.
    #[uniffi(default = None)]
    pub max_dead_fraction: Option<f64>,
}

impl TuningChange {
    /// Converts the settings to the core's types. The core checks their ranges.
    ///
    /// # Errors
    /// `InvalidArgument` for a value that the core's types cannot hold.
    pub(crate) fn retune(self) -> api::Result<api::Retune> {
        let timeout = self.dead_node_timeout_ms.map(|value| time("dead_node_timeout", value));
        let fraction = self.max_dead_fraction.map(|value| thousandths("max_dead_fraction", value));
        Ok(api::Retune {
            moves_per_node: narrow_optional("moves_per_node", self.moves_per_node)?,
            move_rate: narrow_optional("move_rate", self.move_rate)?,
            paused: self.paused,
            dead_node_timeout_ms: timeout.transpose()?.map(|time| time.as_millis() as u64),
            max_dead_milli: fraction.transpose()?,
        })
    }
}
