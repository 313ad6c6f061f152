internal import DistkvFFI

/// One node's view of itself and its cluster. Ids are in hexadecimal.
public struct Status: Sendable, Hashable {
    /// The node's id.
    public let node: String
    /// The cluster's id.
    public let cluster: String
    /// What others are told to dial, `HOST:PORT`.
    public let address: String
    /// The node's version of the library.
    public let version: String
    /// The version of the placement that the node knows.
    public let epoch: Int
    /// Partitions of the cluster.
    public let partitions: Int
    /// The current replication factor.
    public let replicationFactor: Int
    /// Replicas that this node holds.
    public let replicas: Int
    /// Replicas on this node that lead their partition.
    public let leaders: Int
    /// Partitions for which this node knows no leader.
    public let leaderless: Int
    /// Replicas placed on this node that do not run, or lie behind.
    public let lagging: Int
    /// Moves of replicas under way in the cluster.
    public let moves: Int
    /// Partitions with fewer replicas than the cluster could give them.
    public let underReplicated: Int
    /// Whether data is on disk.
    public let durable: Bool
    /// Replicas of this node that are damaged: they stay down until others have taken their place.
    public let damaged: Int
    /// Whether the node's disk is full: it takes no writes, and others lead.
    public let full: Bool
    /// Whether the node is on its way out.
    public let leaving: Bool
    /// The node that leads the group that decides on members, as far as this one knows.
    public let metadataLeader: String?
    /// Bytes of snapshots that the node has been sent since it started.
    public let snapshotBytesReceived: Int
    /// Partitions led by this node whose members are just being changed.
    public let joint: Int
    /// Replicas that listen to the partitions led by this node, and do not vote yet.
    public let learners: Int
    /// The partitions of which this node can reach no majority: nobody can read or write them until enough replicas are
    /// back.
    public let stuck: [Int]

    init(_ status: DistkvFFI.Status) {
        node = status.node
        cluster = status.cluster
        address = status.address
        version = status.version
        epoch = Int(status.epoch)
        partitions = Int(status.partitions)
        replicationFactor = Int(status.replicationFactor)
        replicas = Int(status.replicas)
        leaders = Int(status.leaders)
        leaderless = Int(status.leaderless)
        lagging = Int(status.lagging)
        moves = Int(status.moves)
        underReplicated = Int(status.underReplicated)
        durable = status.durable
        damaged = Int(status.damaged)
        full = status.full
        leaving = status.leaving
        metadataLeader = status.metadataLeader
        snapshotBytesReceived = Int(status.snapshotBytesReceived)
        joint = Int(status.joint)
        learners = Int(status.learners)
        stuck = status.stuck.map(Int.init)
    }
}

/// One member of the cluster, as the node that answers sees it.
public struct Member: Sendable, Hashable {
    /// Its id.
    public let id: String
    /// What it is dialled at.
    public let address: String
    /// `up`, `down` (the node that answers has no link to it), `leaving`, or `dead` when others have taken over what it
    /// holds.
    public let state: String
    /// Its share against others.
    public let weight: Double
    /// Its failure zone, if it has one.
    public let zone: String?
    /// Replicas placed on it.
    public let replicas: Int
    /// Partitions that prefer it as their leader.
    public let leaders: Int

    init(_ member: DistkvFFI.Member) {
        id = member.id
        address = member.address
        state = member.state
        weight = member.weight
        zone = member.zone
        replicas = Int(member.replicas)
        leaders = Int(member.leaders)
    }
}
