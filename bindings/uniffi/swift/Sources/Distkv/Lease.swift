internal import DistkvFFI

/// A `Lease` or its `LeaseID`.
public protocol LeaseRef: Sendable {
    /// The lease's id.
    var id: LeaseID { get }
}

/// Identifies a lease in any process.
public struct LeaseID: LeaseRef, Hashable, Codable {
    /// The id as a positive number.
    public let value: Int

    /// The id with this number.
    public init(_ value: Int) {
        self.value = value
    }

    public var id: LeaseID { self }
}

/// A lease, whose keys are deleted when it ends. It is renewed in the background until it is revoked or its client is
/// closed, even if nothing refers to it.
public final class Lease: LeaseRef {
    public let id: LeaseID
    /// How long the lease lasts without a renewal.
    public let ttl: Duration
    private let handle: LeaseHandle
    /// Keeps the client, and the node that it may own, alive.
    private let client: Client

    fileprivate init(_ handle: LeaseHandle, _ client: Client) {
        id = LeaseID(Int(handle.id()))
        ttl = .milliseconds(handle.ttlMs())
        self.handle = handle
        self.client = client
    }

    deinit {
        // The task ends at the latest when the client is closed.
        Task.detached { [handle, client] in
            try? await handle.over()
            withExtendedLifetime(client) {}
        }
    }

    /// Whether the lease may have ended: it was not renewed for a whole `ttl`, was revoked, or its client was closed.
    public var isLost: Bool { handle.isLost() }

    /// Restarts the TTL, as `manualRenewal` requires. Throws `notFound` if the lease may be lost.
    public func renew() async throws {
        try await call { try await self.handle.renew(cancel: $0) }
    }

    /// Suspends until `isLost` is true.
    public func awaitLoss() async throws {
        try await call { try await self.handle.lost(cancel: $0) }
    }

    /// Ends the lease, and returns when its keys are deleted. It is idempotent and also runs in a cancelled task.
    public func revoke() async throws {
        try await call { _ in try await self.handle.revoke() }
    }
}

extension Client {
    /// Grants a lease, which is renewed in the background. `ttl` is at least 100 ms.
    ///
    /// With `manualRenewal`, only `Lease.renew` renews it, so a holder that hangs loses it.
    public func lease(
        ttl: Duration = .seconds(10), timeout: Duration? = nil, manualRenewal: Bool = false
    ) async throws -> Lease {
        let options = CallOptions(changing: timeout)
        let lease = try await call {
            try await self.handle.lease(
                ttlMs: ttl.milliseconds, manualRenewal: manualRenewal, options: options, cancel: $0)
        }
        return Lease(lease, self)
    }

    /// Runs `body` with a new lease, and revokes that when `body` returns or throws, also in a cancelled task.
    @discardableResult
    public func withLease<T: Sendable>(
        ttl: Duration = .seconds(10),
        timeout: Duration? = nil,
        manualRenewal: Bool = false,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Lease) async throws -> T
    ) async throws -> T {
        let lease = try await lease(ttl: ttl, timeout: timeout, manualRenewal: manualRenewal)
        let result: T
        do {
            result = try await body(lease)
        } catch {
            try? await lease.revoke()
            throw error
        }
        try await lease.revoke()
        return result
    }

    /// Ends a lease of any process and deletes its keys. It is idempotent.
    public func revokeLease(_ id: LeaseID, timeout: Duration? = nil) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.revokeLease(id: Int64(id.value), options: options, cancel: $0) }
    }
}
