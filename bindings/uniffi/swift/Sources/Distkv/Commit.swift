internal import DistkvFFI
import Foundation

/// A condition of `Client.commit`.
public struct Check: Sendable {
    let native: DistkvFFI.Check

    /// The key has this revision; 0 means that it is absent.
    public static func revision(_ key: some DataConvertible, _ revision: Int) -> Check {
        Check(native: .revision(key: key.data, revision: Int64(revision)))
    }

    /// The key is absent.
    public static func absent(_ key: some DataConvertible) -> Check {
        revision(key, 0)
    }

    /// The range holds no keys except those that `revision` checks of the same commit name.
    ///
    /// - Parameters:
    ///   - start: inclusive.
    ///   - end: exclusive; `nil` for unbounded.
    public static func range(start: some DataConvertible, end: (any DataConvertible)?) -> Check {
        Check(native: .range(start: start.data, end: end?.data))
    }

    /// A `range` check for all keys with a prefix.
    public static func prefix(_ prefix: some DataConvertible) -> Check {
        Check(native: .prefix(prefix: prefix.data))
    }

    fileprivate var bytes: Int {
        switch native {
        case .revision(let key, _): key.count
        case .range(let start, let end): start.count + (end?.count ?? 0)
        case .prefix(let prefix): prefix.count
        }
    }
}

/// A write of `Client.commit`. Unlike a `Change`, it may set an expiry, or add to an integer.
public struct Write: Sendable {
    let native: DistkvFFI.Write

    /// Sets the value of a key, which expires after `ttl` or when `lease` ends.
    public static func put(
        _ key: some DataConvertible, _ value: some DataConvertible, ttl: Duration? = nil,
        lease: (any LeaseRef)? = nil
    ) -> Write {
        Write(native: .init(change: .put(key: key.data, value: value.data), expiry: Expiry(ttl: ttl, lease: lease)))
    }

    /// Sets the value of a key, and with `keepTTL` keeps its TTL or lease.
    public static func put(_ key: some DataConvertible, _ value: some DataConvertible, keepTTL: Bool) -> Write {
        let expiry = Expiry(ttl: nil, lease: nil, keep: keepTTL)
        return Write(native: .init(change: .put(key: key.data, value: value.data), expiry: expiry))
    }

    /// Adds to an integer, as `Transaction.add` does. Its result is that of a put.
    public static func add(_ key: some DataConvertible, by: Int = 1) -> Write {
        Write(native: .init(change: .add(key: key.data, amount: Int64(by)), expiry: Expiry(ttl: nil, lease: nil)))
    }

    /// Deletes a key.
    public static func delete(_ key: some DataConvertible) -> Write {
        Write(.delete(key))
    }
}

extension Write {
    /// The same change, without an expiry.
    public init(_ change: Change) {
        native = .init(change: change.native, expiry: Expiry(ttl: nil, lease: nil))
    }
}

extension Client {
    /// Applies all `writes` atomically, across partitions, if all `checks` hold. Returns one result per write.
    ///
    /// If a check fails, nothing is written, and the call throws a `conflict` whose `failedCheck` is the check's index.
    @discardableResult
    public func commit(checks: [Check], writes: [Change], timeout: Duration? = nil) async throws -> [Changed] {
        try await commit(checks: checks, writes: writes.map(Write.init), fence: NoFence(), timeout: timeout)
    }

    /// The same with writes that may expire. With a `fence`, it throws a `conflict` if that lock is lost.
    @discardableResult
    @_disfavoredOverload
    public func commit(
        checks: [Check], writes: [Write], fence: (any FenceRef)? = NoFence(), timeout: Duration? = nil
    ) async throws -> [Changed] {
        let (writes, fence) = (writes.map(\.native), try fenceArgument(fence))
        let written = writes.reduce(0) { $0 + $1.change.bytes }
        try carry(checks.reduce(written + (fence?.key.count ?? 0)) { $0 + $1.bytes })
        let checks = checks.map(\.native)
        let options = CallOptions(changing: timeout)
        let results = try await call {
            try await self.handle.commit(checks: checks, writes: writes, fence: fence, options: options, cancel: $0)
        }
        return try results.map { result in
            switch result {
            case .put(let revision): .put(revision: Int(revision))
            case .deleted(let existed): .deleted(existed: existed)
            case .failed(let failure): throw DistkvError(failure)
            }
        }
    }
}
