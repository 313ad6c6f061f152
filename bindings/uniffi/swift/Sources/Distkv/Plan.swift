internal import DistkvFFI

/// What is to move, and about how long that takes.
public struct Plan: Sendable, Hashable {
    /// The version of the placement it is made from.
    public let epoch: Int
    /// The moves, in the order in which they would begin. Those under way are not among them.
    public let moves: [PlannedMove]
    /// What all of them would send.
    public let bytes: Int
    /// About how long that takes, as the cluster is tuned.
    public let duration: Duration
    /// What each node holds now and would hold then, newcomers included, by their ids.
    public let nodes: [PlannedLoad]

    init(_ plan: DistkvFFI.Plan) {
        epoch = Int(plan.epoch)
        moves = plan.moves.map(PlannedMove.init)
        bytes = Int(plan.bytes)
        duration = .seconds(plan.seconds)
        nodes = plan.nodes.map(PlannedLoad.init)
    }
}

/// A node that is not there yet, to ask what would move if it came.
public struct Newcomer: Sendable, Hashable {
    /// Its share against others, 0.01 to 100.
    public let weight: Double
    /// Its failure zone, if it has one.
    public let zone: String?

    public init(weight: Double = 1, zone: String? = nil) {
        self.weight = weight
        self.zone = zone
    }

    var native: DistkvFFI.Newcomer { DistkvFFI.Newcomer(weight: weight, zone: zone) }
}
