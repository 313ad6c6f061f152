internal import DistkvFFI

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
