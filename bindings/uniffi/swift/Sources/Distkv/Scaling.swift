internal import DistkvFFI
import Foundation

extension Client {
    /// The scaling settings, each partition with its load, and the running and waiting splits.
    public func scaling(timeout: Duration? = nil) async throws -> ScalingStatus {
        let options = CallOptions(changing: timeout)
        return ScalingStatus(try await call { try await self.handle.scaling(options: options, cancel: $0) })
    }

    /// Changes the given settings, which `Scaling` describes, and returns the resulting ones. Replicas are then added
    /// or removed one at a time; `ring` shows progress. Needs feature level 6.
    @discardableResult
    public func rescale(
        replicationFactor: Int? = nil, autoSplit: Bool? = nil, splitSize: Int? = nil, timeout: Duration? = nil
    ) async throws -> Scaling {
        let change = ScalingChange(
            replicationFactor: replicationFactor.map(Int64.init), autoSplit: autoSplit,
            splitSize: splitSize.map(Int64.init))
        let options = CallOptions(changing: timeout)
        return Scaling(try await call { try await self.handle.rescale(change: change, options: options, cancel: $0) })
    }

    /// Splits a partition in two. Returns once the request is committed; `scaling` shows progress. Does nothing if the
    /// partition has split already. Partitions cannot be merged. Needs feature level 6.
    public func split(partition: Int, timeout: Duration? = nil) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.split(partition: Int64(partition), options: options, cancel: $0) }
    }

    /// Like `plan`, but also assumes the settings of `rescale`, and lists the splits that precede the moves.
    public func planScaling(
        withNodes: [Newcomer] = [],
        withoutNodes: [String] = [],
        replicationFactor: Int? = nil,
        autoSplit: Bool? = nil,
        splitSize: Int? = nil,
        timeout: Duration? = nil
    ) async throws -> ScalingPlan {
        let newcomers = withNodes.map { DistkvFFI.Newcomer(weight: $0.weight, zone: $0.zone) }
        let change = ScalingChange(
            replicationFactor: replicationFactor.map(Int64.init), autoSplit: autoSplit,
            splitSize: splitSize.map(Int64.init))
        let options = CallOptions(changing: timeout)
        return ScalingPlan(
            try await call {
                try await self.handle.planScaling(
                    withNodes: newcomers, withoutNodes: withoutNodes, change: change, options: options, cancel: $0)
            })
    }
}

/// The cluster's settings for replication and splits.
public struct Scaling: Sendable, Hashable {
    /// Replicas of each partition, given enough nodes: 1 to 9.
    public let replicationFactor: Int
    /// Whether partitions split automatically.
    public let autoSplit: Bool
    /// The stored bytes above which a partition splits automatically: 1 MiB to 1 TiB.
    public let splitSize: Int

    init(_ record: DistkvFFI.Scaling) {
        replicationFactor = Int(record.replicationFactor)
        autoSplit = record.autoSplit
        splitSize = Int(record.splitSize)
    }
}

/// The partitions and their splits, as the responding node sees them.
public struct ScalingStatus: Sendable, Hashable {
    /// The number of partitions that the cluster was created with.
    public let roots: Int
    /// The current settings.
    public let settings: Scaling
    /// The partitions, in token order.
    public let partitions: [PartitionStatus]
    /// The running splits, and then the waiting ones.
    public let splits: [SplitStatus]

    init(_ record: DistkvFFI.ScalingStatus) {
        roots = Int(record.roots)
        settings = Scaling(record.settings)
        partitions = record.partitions.map(PartitionStatus.init)
        splits = record.splits.map(SplitStatus.init)
    }
}

/// One partition and its load.
public struct PartitionStatus: Sendable, Hashable {
    /// Its number.
    public let partition: Int
    /// The root partition that it is, or is a part of.
    public let root: Int
    /// Its fraction of the token space.
    public let share: Double
    /// Its leader's id. `nil` if no leader has answered; its load is then unknown.
    public let leader: String?
    /// The ids of the nodes with a replica.
    public let nodes: [String]
    /// Approximate stored bytes of one replica, without recent writes.
    public let bytes: Int
    /// Recent operations per second at its leader.
    public let requestsPerSecond: Int
    /// Whether it gets at least 200 operations per second, and more than twice its share of all.
    public let hot: Bool

    init(_ record: DistkvFFI.PartitionStatus) {
        partition = Int(record.partition)
        root = Int(record.root)
        share = record.share
        leader = record.leader
        nodes = record.nodes
        bytes = Int(record.bytes)
        requestsPerSecond = Int(record.requestsPerSecond)
        hot = record.hot
    }
}

/// A running or waiting split.
public struct SplitStatus: Sendable, Hashable {
    /// The partition.
    public let partition: Int
    /// The two partitions that replace it.
    public let into: [Int]
    /// `waiting`, `copying`, or `finishing` once the new partitions serve requests.
    public let stage: String
    /// Why it has not begun; `nil` if it has, or is about to.
    public let waitingFor: String?
    /// Approximate stored bytes of the partition.
    public let bytes: Int
    /// Uncompressed bytes that its leader has copied.
    public let copied: Int

    init(_ record: DistkvFFI.SplitStatus) {
        partition = Int(record.partition)
        into = record.into.map { Int($0) }
        stage = record.stage
        waitingFor = record.waitingFor
        bytes = Int(record.bytes)
        copied = Int(record.copied)
    }
}

/// A rebalance plan with the splits that it assumes.
public struct ScalingPlan: Sendable, Hashable {
    /// The moves after the splits.
    public let plan: Plan
    /// The splits that have not begun, parents before their children.
    public let splits: [PlannedSplit]

    init(_ record: DistkvFFI.ScalingPlan) {
        plan = Plan(record.plan)
        splits = record.splits.map(PlannedSplit.init)
    }
}

/// A planned split.
public struct PlannedSplit: Sendable, Hashable {
    /// The partition.
    public let partition: Int
    /// The two partitions that replace it.
    public let into: [Int]
    /// `requested`, `size`, or `nodes` for the number of nodes.
    public let reason: String
    /// Approximate bytes that each of its nodes copies.
    public let bytes: Int

    init(_ record: DistkvFFI.PlannedSplit) {
        partition = Int(record.partition)
        into = record.into.map { Int($0) }
        reason = record.reason
        bytes = Int(record.bytes)
    }
}
