//! The records for rebalancing that are not generated.

use kvcore::api;

use crate::number::{given_if_any, part, shown, thousandths, time};
use crate::record::Export;

/// A node that is not there yet, to ask what would move if it came.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Newcomer {
    /// Its share against others, 0.01 to 100.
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

/// How eagerly a cluster moves replicas; the same on every node.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Tuning {
    /// Replicas on their way to one node at a time.
    pub moves_per_node: i64,
    /// Bytes a second that each node sends of replicas; 0: each node's own rate.
    pub move_rate: i64,
    /// Whether no more moves are to begin; those under way are finished.
    pub paused: bool,
    /// How long a node may be silent before its replicas are made anew on others.
    pub dead_node_timeout_ms: i64,
    /// When so large a part of the living members cannot be reached at once, none of them is taken for dead: more likely
    /// it is the network.
    pub max_dead_fraction: f64,
}

impl Export<Tuning> for api::Tuning {
    fn export(self) -> Tuning {
        Tuning {
            moves_per_node: shown(self.moves_per_node),
            move_rate: shown(self.move_rate),
            paused: self.paused,
            dead_node_timeout_ms: shown(self.dead_node_timeout_ms),
            max_dead_fraction: part(self.max_dead_milli),
        }
    }
}

/// A change of some of [`Tuning`]; what is None stays.
#[derive(Clone, Debug, uniffi::Record)]
pub struct TuningChange {
    /// 1 to 64.
    #[uniffi(default = None)]
    pub moves_per_node: Option<i64>,
    /// 1 MiB to just below 4 GiB, or 0.
    #[uniffi(default = None)]
    pub move_rate: Option<i64>,
    /// Whether no more moves are to begin.
    #[uniffi(default = None)]
    pub paused: Option<bool>,
    /// A second to a day.
    #[uniffi(default = None)]
    pub dead_node_timeout_ms: Option<i64>,
    /// 0.001 to 1.001, which is never.
    #[uniffi(default = None)]
    pub max_dead_fraction: Option<f64>,
}

impl TuningChange {
    /// The same for the core, which judges it.
    ///
    /// # Errors
    /// `InvalidArgument` for what the core's types cannot hold.
    pub(crate) fn retune(self) -> api::Result<api::Retune> {
        let timeout = self.dead_node_timeout_ms.map(|given| time("dead_node_timeout", given));
        let fraction = self.max_dead_fraction.map(|given| thousandths("max_dead_fraction", given));
        Ok(api::Retune {
            moves_per_node: given_if_any("moves_per_node", self.moves_per_node)?,
            move_rate: given_if_any("move_rate", self.move_rate)?,
            paused: self.paused,
            dead_node_timeout_ms: timeout.transpose()?.map(|time| time.as_millis() as u64),
            max_dead_milli: fraction.transpose()?,
        })
    }
}
