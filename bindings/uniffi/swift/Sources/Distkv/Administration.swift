import Foundation
internal import DistkvFFI

extension Client {
    /// What the node that answers knows of itself and its cluster.
    public func status() async throws -> Status {
        Status(try await call { try await self.handle.status(cancel: $0) })
    }

    /// The members of the cluster, as the node that answers sees them.
    public func members() async throws -> [Member] {
        try await call { try await self.handle.members(cancel: $0) }.map(Member.init)
    }

    /// Who holds and leads how much, and the moves under way, as the node that answers sees it.
    public func ring() async throws -> Ring {
        Ring(try await call { try await self.handle.ring(cancel: $0) })
    }

    /// Which moves are to come; or would be, if `withNodes` came and the nodes of `withoutNodes` left. Changes nothing.
    public func plan(
        withNodes: [Newcomer] = [], withoutNodes: [String] = [], timeout: Duration? = nil
    ) async throws -> Plan {
        let options = CallOptions(changing: timeout)
        let newcomers = withNodes.map { DistkvFFI.Newcomer(weight: $0.weight, zone: $0.zone) }
        return Plan(
            try await call {
                try await self.handle.plan(
                    withNodes: newcomers, withoutNodes: withoutNodes, options: options, cancel: $0)
            })
    }

    /// Has a member leave: its replicas go to others, then it is removed from the cluster. Returns once that is decided;
    /// `ring` shows how far it is.
    public func leave(_ node: String, timeout: Duration? = nil) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.leave(node: node, options: options, cancel: $0) }
    }

    /// Removes a member that will not come back; others get its replicas. Refused, unless `force` is set, for a node that is
    /// up, and where the last copy of something or a majority would be lost.
    public func remove(_ node: String, force: Bool = false, timeout: Duration? = nil) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.remove(node: node, force: force, options: options, cancel: $0) }
    }

    /// Has a partition, counted from 0, led by another one of the nodes that hold it. Returns once that is decided.
    public func transfer(
        partition: Int, to node: String, timeout: Duration? = nil
    ) async throws {
        let options = CallOptions(changing: timeout)
        try await call {
            try await self.handle.transfer(partition: Int64(partition), node: node, options: options, cancel: $0)
        }
    }

    /// Raises the feature level, after all nodes were upgraded. Older versions can then neither join nor open the data.
    public func finalizeUpgrade(timeout: Duration? = nil) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.finalizeUpgrade(options: options, cancel: $0) }
    }

    /// Changes how eagerly the cluster moves replicas and what it takes for dead, as far as it is told; what it is then.
    /// `Tuning` says what each means.
    @discardableResult
    public func tune(
        movesPerNode: Int? = nil,
        moveRate: Int? = nil,
        paused: Bool? = nil,
        deadNodeTimeout: Duration? = nil,
        maxDeadFraction: Double? = nil,
        timeout: Duration? = nil
    ) async throws -> Tuning {
        let change = TuningChange(
            movesPerNode: movesPerNode.map(Int64.init), moveRate: moveRate.map(Int64.init), paused: paused,
            deadNodeTimeoutMs: deadNodeTimeout?.milliseconds, maxDeadFraction: maxDeadFraction)
        let options = CallOptions(changing: timeout)
        return Tuning(try await call { try await self.handle.tune(change: change, options: options, cancel: $0) })
    }
}
