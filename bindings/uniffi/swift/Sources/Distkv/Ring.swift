internal import DistkvFFI

/// Who holds and leads how much, and what is on its way, as the node that answers sees it.
public struct Ring: Sendable, Hashable {
    /// The version of the placement.
    public let epoch: Int
    /// Partitions of the cluster.
    public let partitions: Int
    /// The current replication factor.
    public let replicationFactor: Int
    /// The members, by their ids.
    public let nodes: [NodeLoad]
    /// The moves under way, by partition.
    public let moves: [Move]
    /// How eagerly replicas move.
    public let tuning: Tuning

    init(_ ring: DistkvFFI.Ring) {
        epoch = Int(ring.epoch)
        partitions = Int(ring.partitions)
        replicationFactor = Int(ring.replicationFactor)
        nodes = ring.nodes.map(NodeLoad.init)
        moves = ring.moves.map(Move.init)
        tuning = Tuning(ring.tuning)
    }
}

/// One member, and what it holds.
public struct NodeLoad: Sendable, Hashable {
    /// Its id.
    public let id: String
    /// What it is dialled at.
    public let address: String
    /// `up`, `leaving`, `down` while the node that answers has no link to it, or `dead` once its replicas are being made
    /// anew on others.
    public let state: String
    /// Its share against others.
    public let weight: Double
    /// Its failure zone, if it has one.
    public let zone: String?
    /// Replicas placed on it.
    public let replicas: Int
    /// Partitions that it leads just now; for one that cannot be reached, that prefer it.
    public let leaders: Int
    /// About how many bytes of state it holds; 0 if it cannot be reached.
    public let bytes: Int
    /// Replicas that it would hold if all was as it should be with the members there are.
    public let target: Int

    init(_ load: DistkvFFI.NodeLoad) {
        id = load.id
        address = load.address
        state = load.state
        weight = load.weight
        zone = load.zone
        replicas = Int(load.replicas)
        leaders = Int(load.leaders)
        bytes = Int(load.bytes)
        target = Int(load.target)
    }
}

/// A replica on its way.
public struct Move: Sendable, Hashable {
    /// Of which partition.
    public let partition: Int
    /// The node that gives one up; `nil` if the partition gains one.
    public let fromNode: String?
    /// The node that gets one; `nil` if the partition loses one.
    public let toNode: String?
    /// About how many bytes the partition has; 0 if its leader is not known.
    public let bytes: Int
    /// What of that has been sent as a snapshot. It may never be any, where the log is enough.
    public let sent: Int

    init(_ move: DistkvFFI.Move) {
        partition = Int(move.partition)
        fromNode = move.fromNode
        toNode = move.toNode
        bytes = Int(move.bytes)
        sent = Int(move.sent)
    }
}

/// How eagerly a cluster moves replicas, and what it takes for dead; the same on every node.
public struct Tuning: Sendable, Hashable {
    /// Replicas on their way to one node at a time, 1 to 64. 1 at first.
    public let movesPerNode: Int
    /// Bytes a second that each node sends of replicas, 1 MiB to just below 4 GiB; 0, as at first: each node's own rate.
    public let moveRate: Int
    /// Whether no more moves are to begin; those under way are finished. `false` at first.
    public let paused: Bool
    /// How long a node may be silent before its replicas are made anew on others, a second to a day. 5 minutes at first.
    public let deadNodeTimeout: Duration
    /// When so large a part of the living members cannot be reached at once, none of them is taken for dead: more likely it
    /// is the network. 0.5 at first; 1.001 is never.
    public let maxDeadFraction: Double

    init(_ tuning: DistkvFFI.Tuning) {
        movesPerNode = Int(tuning.movesPerNode)
        moveRate = Int(tuning.moveRate)
        paused = tuning.paused
        deadNodeTimeout = .milliseconds(tuning.deadNodeTimeoutMs)
        maxDeadFraction = tuning.maxDeadFraction
    }
}
