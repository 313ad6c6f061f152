//! Records for replica placement, rebalance plans and tuning.

use kvcore::api;

use crate::number::{given_if_any, part, shown, thousandths, time};
use crate::record::record;

record! {
    /// Who holds and leads how much, and what is on its way, as the node that answers sees it.
    pub struct Ring from api::RingStatus {
        /// The version of the placement.
        pub epoch: i64,
        /// Partitions of the cluster.
        pub partitions: i64,
        /// The current replication factor.
        pub replication_factor: i64,
        /// The members, by their ids.
        pub nodes: Vec<NodeLoad>,
        /// The moves under way, by partition.
        pub moves: Vec<Move>,
        /// How eagerly replicas move.
        pub tuning: Tuning,
    }
}

record! {
    /// One member, and what it holds.
    pub struct NodeLoad from api::NodeLoad {
        /// Its id.
        pub id: String,
        /// What it is dialled at.
        pub address: String,
        /// `up`, `leaving`, `down` while the node that answers has no link to it, or `dead` once its replicas are being
        /// made anew on others.
        pub state: String,
        /// Its share against others.
        pub weight: f64,
        /// Its failure zone, if it has one.
        pub zone: Option<String>,
        /// Replicas placed on it.
        pub replicas: i64,
        /// Partitions that it leads just now; for one that cannot be reached, that prefer it.
        pub leaders: i64,
        /// About how many bytes of state it holds on disk; 0 if it cannot be reached.
        pub bytes: i64,
        /// Replicas that it would hold if all was as it should be with the members there are.
        pub target: i64,
    }
}

record! {
    /// A replica on its way.
    pub struct Move from api::MoveStatus {
        /// Of which partition.
        pub partition: i64,
        /// The node that gives one up; None if the partition gains one.
        pub from_node: Option<String> = from,
        /// The node that gets one; None if the partition loses one.
        pub to_node: Option<String> = to,
        /// About how many bytes the partition has; 0 if its leader is not known.
        pub bytes: i64,
        /// What of that has been sent as a snapshot. It may never be any, where the log is enough.
        pub sent: i64,
    }
}

record! {
    /// What is to move, and about how long that takes.
    pub struct Plan from api::Plan {
        /// The version of the placement it is made from.
        pub epoch: i64,
        /// The moves, in the order in which they would begin. Those under way are not among them.
        pub moves: Vec<PlannedMove>,
        /// What all of them would send.
        pub bytes: i64,
        /// About how many seconds that takes at the rate and with as many at once as the cluster is tuned to.
        pub seconds: f64,
        /// What each node holds now and would hold then, newcomers included, by their ids.
        pub nodes: Vec<PlannedLoad>,
    }
}

record! {
    /// One move to come.
    pub struct PlannedMove from api::PlannedMove {
        /// Of which partition.
        pub partition: i64,
        /// The node that gives a replica up; None if the partition gains one.
        pub from_node: Option<String> = from,
        /// The node that gets one, `new-1` for the first newcomer; None if the partition loses one.
        pub to_node: Option<String> = to,
        /// About how many bytes it would get.
        pub bytes: i64,
    }
}

record! {
    /// What one node holds, and would hold.
    pub struct PlannedLoad from api::PlannedLoad {
        /// The node, `new-1` for the first newcomer.
        pub id: String,
        /// Replicas now, those on their way counted as there.
        pub now: i64,
        /// Replicas then.
        pub then: i64,
    }
}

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

impl From<api::Tuning> for Tuning {
    fn from(tuning: api::Tuning) -> Tuning {
        Tuning {
            moves_per_node: shown(tuning.moves_per_node),
            move_rate: shown(tuning.move_rate),
            paused: tuning.paused,
            dead_node_timeout_ms: shown(tuning.dead_node_timeout_ms),
            max_dead_fraction: part(tuning.max_dead_milli),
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
