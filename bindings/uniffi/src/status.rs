//! Records for node status and cluster members.

use kvcore::api;

use crate::record::record;

record! {
    /// One node's view of itself and its cluster. Ids are in hexadecimal.
    pub struct Status from api::Status {
        /// The node's id.
        pub node: String,
        /// The cluster's id.
        pub cluster: String,
        /// What others are told to dial.
        pub address: String,
        /// The node's version of the library.
        pub version: String,
        /// The version of the placement that the node knows.
        pub epoch: i64,
        /// Partitions of the cluster.
        pub partitions: i64,
        /// The current replication factor.
        pub replication_factor: i64,
        /// Replicas that this node holds.
        pub replicas: i64,
        /// Replicas on this node that lead their partition.
        pub leaders: i64,
        /// Partitions for which this node knows no leader.
        pub leaderless: i64,
        /// Replicas placed on this node that do not run, or lie behind.
        pub lagging: i64,
        /// Moves of replicas under way in the cluster.
        pub moves: i64,
        /// Partitions with fewer replicas than the cluster could give them.
        pub under_replicated: i64,
        /// Whether data is on disk.
        pub durable: bool,
        /// Replicas of this node that are damaged: they stay down until others have taken their place.
        pub damaged: i64,
        /// Whether the node's disk is full: it takes no writes, and others lead.
        pub full: bool,
        /// Whether the node is on its way out.
        pub leaving: bool,
        /// The node that leads the group that decides on members, as far as this one knows.
        pub metadata_leader: Option<String>,
        /// Bytes of snapshots that the node has been sent since it started.
        pub snapshot_bytes_received: i64,
        /// Partitions led by this node whose members are just being changed.
        pub joint: i64,
        /// Replicas that listen to the partitions led by this node, and do not vote yet.
        pub learners: i64,
        /// The partitions of which this node can reach no majority: nobody can read or write them until enough
        /// replicas are back.
        pub stuck: Vec<i64>,
    }
}

record! {
    /// One member of the cluster, as the node that answers sees it.
    pub struct Member from api::MemberStatus {
        /// Its id.
        pub id: String,
        /// What it is dialled at.
        pub address: String,
        /// `up`, `down` (the node that answers has no link to it), `leaving`, or `dead` when others have taken over what
        /// it holds.
        pub state: String,
        /// Its share against others.
        pub weight: f64,
        /// Its failure zone, if it has one.
        pub zone: Option<String>,
        /// Replicas placed on it.
        pub replicas: i64,
        /// Partitions that prefer it as their leader.
        pub leaders: i64,
    }
}
