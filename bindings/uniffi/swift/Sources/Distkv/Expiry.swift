internal import DistkvFFI
import Foundation

/// The expiry of an existing key.
public struct TTL: Sendable, Hashable {
    /// The key's revision.
    public let revision: Int
    /// The time until the key or its lease expires; `nil` if it does not expire.
    public let remaining: Duration?
    /// Whether the key belongs to a lease.
    public let leased: Bool
}

extension Client {
    /// Sets the value of a key, with an expiry or a fence, and returns the new revision.
    ///
    /// A put without `ttl` or `lease` clears the key's expiry. It throws `notFound` if `lease` has ended, and a
    /// `conflict` if the lock of `fence` is lost.
    @discardableResult
    @_disfavoredOverload
    public func put(
        _ key: some DataConvertible,
        _ value: some DataConvertible,
        ifRevision: Int? = nil,
        ifAbsent: Bool = false,
        ttl: Duration? = nil,
        lease: (any LeaseRef)? = nil,
        fence: (any FenceRef)? = NoFence(),
        timeout: Duration? = nil
    ) async throws -> Int {
        try await put(
            key, value, ifRevision: ifRevision, ifAbsent: ifAbsent, ttl: ttl, lease: lease, keepTTL: false,
            fence: fence, timeout: timeout)
    }

    /// The same, where `keepTTL` makes the key keep its TTL or lease.
    @discardableResult
    public func put(
        _ key: some DataConvertible,
        _ value: some DataConvertible,
        ifRevision: Int? = nil,
        ifAbsent: Bool = false,
        ttl: Duration? = nil,
        lease: (any LeaseRef)? = nil,
        keepTTL: Bool,
        fence: (any FenceRef)? = NoFence(),
        timeout: Duration? = nil
    ) async throws -> Int {
        let (key, value, fence) = (key.data, value.data, try fenceArgument(fence))
        try carry(key, value, fence?.key)
        let expiry = Expiry(ttl: ttl, lease: lease, keep: keepTTL)
        let options = CallOptions(changing: timeout, ifRevision: ifRevision, ifAbsent: ifAbsent)
        if fence == nil { return try await write(key, value, expiry, options) }
        let revision = try await call {
            try await self.handle.putWith(
                key: key, value: value, expiry: expiry, fence: fence, options: options, cancel: $0)
        }
        return Int(revision)
    }

    /// Increments a key that expires.
    ///
    /// - Parameters:
    ///   - key: holds the integer.
    ///   - by: what to add.
    ///   - ttl: is set only if the key has no expiry yet, so later increments do not extend it.
    ///   - keepTTL: whether the key keeps its TTL or lease, or becomes permanent. By default it keeps it.
    ///   - timeout: of the call.
    @discardableResult
    @_disfavoredOverload
    public func increment(
        _ key: some DataConvertible, by: Int = 1, ttl: Duration? = nil, keepTTL: Bool? = nil, timeout: Duration? = nil
    ) async throws -> Int {
        let (key, options) = (key.data, CallOptions(changing: timeout))
        try carry(key)
        let ttl = TtlOptions(ttlMs: ttl?.milliseconds, keepTtl: keepTTL)
        let sum = try await call {
            try await self.handle.incrementWith(key: key, by: Int64(by), ttl: ttl, options: options, cancel: $0)
        }
        return Int(sum)
    }

    /// Removes a key, and returns whether it existed. Throws a `conflict` if the lock of `fence` is lost.
    @discardableResult
    public func delete(
        _ key: some DataConvertible, ifRevision: Int? = nil, fence: (any FenceRef)?, timeout: Duration? = nil
    ) async throws -> Bool {
        let (key, fence) = (key.data, try fenceArgument(fence))
        try carry(key, fence?.key)
        let options = CallOptions(changing: timeout, ifRevision: ifRevision)
        return try await call { try await self.handle.deleteWith(key: key, fence: fence, options: options, cancel: $0) }
    }

    /// The expiry of a key; `nil` if the key is absent.
    public func ttl(_ key: some DataConvertible, timeout: Duration? = nil) async throws -> TTL? {
        let key = key.data
        try carry(key)
        let options = CallOptions(changing: timeout)
        let ttl = try await call { try await self.handle.ttl(key: key, options: options, cancel: $0) }
        return ttl.map {
            TTL(revision: Int($0.revision), remaining: $0.remainingMs.map(Duration.milliseconds), leased: $0.leased)
        }
    }

    /// Renews a key's TTL, or removes it if `ttl` is `nil`, and returns whether the key exists. The revision is
    /// unchanged.
    @discardableResult
    public func setTTL(
        _ key: some DataConvertible, _ ttl: Duration?, ifRevision: Int? = nil, timeout: Duration? = nil
    ) async throws -> Bool {
        let key = key.data
        try carry(key)
        let options = CallOptions(changing: timeout, ifRevision: ifRevision)
        return try await call {
            try await self.handle.setTtl(key: key, ttlMs: ttl?.milliseconds, options: options, cancel: $0)
        }
    }
}

extension Expiry {
    init(ttl: Duration?, lease: (any LeaseRef)?, keep: Bool = false) {
        self.init(ttlMs: ttl?.milliseconds, lease: lease.map { Int64($0.id.value) }, keepTtl: keep)
    }
}
