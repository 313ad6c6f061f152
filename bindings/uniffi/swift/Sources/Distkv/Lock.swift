internal import DistkvFFI
import Foundation

/// An acquired lock or a won election. By default it is renewed in the background, until it is released or its
/// client is closed, even if nothing refers to it.
///
/// Pass it as the `fence` of writes that must fail once it is lost.
public final class Lock: FenceRef {
    public let fence: Fence
    private let handle: LockHandle
    /// Keeps the client, and the node that it may own, alive.
    private let client: Client

    fileprivate init(_ handle: LockHandle, _ client: Client) {
        let native = handle.fence()
        fence = Fence(key: native.key, token: Int(native.token))
        self.handle = handle
        self.client = client
    }

    deinit {
        guard handle.markUnreferenced() else { return }
        // The task ends at the latest when the client is closed.
        Task.detached { [handle, client] in
            try? await handle.lost(cancel: nil)
            withExtendedLifetime(client) {}
        }
    }

    /// The fencing token, which is greater than that of every earlier holder.
    public var token: Int { fence.token }

    /// Whether the lock may be lost: it was not renewed for a whole TTL, was released, or its client was closed.
    public var isLost: Bool { handle.isLost() }

    /// Restarts the TTL, as `manualRenewal` requires. Throws a `conflict` if the lock may be lost.
    public func renew() async throws {
        try await call { try await self.handle.renew(cancel: $0) }
    }

    /// Suspends until `isLost` is true.
    public func awaitLoss() async throws {
        try await call { try await self.handle.lost(cancel: $0) }
    }

    /// Releases the lock or resigns, and returns whether it was still held. It also runs in a cancelled task.
    @discardableResult
    public func release() async throws -> Bool {
        try await call { _ in try await self.handle.release() }
    }

    /// Like `release`, but throws a `conflict` if the lock was lost.
    fileprivate func leave() async throws {
        try await call { _ in try await self.handle.leave() }
    }
}

extension Client {
    /// Suspends until it has acquired a lock. Locks are not reentrant.
    ///
    /// `ttl` is how long the lock outlives a holder that has failed, and at least 100 ms. After `wait` the call throws
    /// a `conflict`; by default it waits indefinitely.
    ///
    /// `label` is up to 256 bytes that describe the holder to callers whose wait times out. With `manualRenewal`, only
    /// `Lock.renew` renews the lock, so a holder that hangs loses it.
    public func lock(
        _ name: some DataConvertible, ttl: Duration = .seconds(10), wait: Duration? = nil, label: String? = nil,
        manualRenewal: Bool = false
    ) async throws -> Lock {
        let name = name.data
        try carry(name, label?.data)
        let lock = try await call {
            try await self.handle.lock(
                name: name, ttlMs: ttl.milliseconds, waitMs: wait?.milliseconds, label: label,
                manualRenewal: manualRenewal, cancel: $0)
        }
        return Lock(lock, self)
    }

    /// Acquires a lock if it is free; otherwise returns `nil`.
    public func tryLock(
        _ name: some DataConvertible, ttl: Duration = .seconds(10), label: String? = nil, manualRenewal: Bool = false
    ) async throws -> Lock? {
        let name = name.data
        try carry(name, label?.data)
        let lock = try await call {
            try await self.handle.tryLock(
                name: name, ttlMs: ttl.milliseconds, label: label, manualRenewal: manualRenewal, cancel: $0)
        }
        return lock.map { Lock($0, self) }
    }

    /// Runs `body` with a lock, and releases that when `body` returns or throws, also in a cancelled task.
    ///
    /// Losing the lock does not cancel `body`: fence its writes, or use `Lock.awaitLoss`. If `body` then returns, this
    /// throws a `conflict`.
    @discardableResult
    public func withLock<T: Sendable>(
        _ name: some DataConvertible,
        ttl: Duration = .seconds(10),
        wait: Duration? = nil,
        label: String? = nil,
        manualRenewal: Bool = false,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Lock) async throws -> T
    ) async throws -> T {
        let lock = try await lock(name, ttl: ttl, wait: wait, label: label, manualRenewal: manualRenewal)
        let result: T
        do {
            result = try await body(lock)
        } catch {
            _ = try? await lock.release()
            throw error
        }
        try await lock.leave()
        return result
    }

    /// Suspends until elected, and publishes `value` as the leader's. `Lock.release` resigns. Otherwise like `lock`.
    public func campaign(
        _ name: some DataConvertible, _ value: some DataConvertible, ttl: Duration = .seconds(10),
        wait: Duration? = nil, manualRenewal: Bool = false
    ) async throws -> Lock {
        let (name, value) = (name.data, value.data)
        try carry(name, value)
        let lock = try await call {
            try await self.handle.campaign(
                name: name, value: value, ttlMs: ttl.milliseconds, waitMs: wait?.milliseconds,
                manualRenewal: manualRenewal, cancel: $0)
        }
        return Lock(lock, self)
    }

    /// The value of an election's leader, with its token as the revision; `nil` if there is no leader.
    public func leader(_ name: some DataConvertible, timeout: Duration? = nil) async throws -> Entry? {
        let name = name.data
        try carry(name)
        let options = CallOptions(changing: timeout)
        let leader = try await call { try await self.handle.leader(name: name, options: options, cancel: $0) }
        return leader.map { Entry(value: $0.value, revision: Int($0.revision), consistency: .linearizable) }
    }
}
