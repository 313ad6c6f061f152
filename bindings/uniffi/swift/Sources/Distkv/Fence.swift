internal import DistkvFFI
import Foundation

/// A `Lock` or its `Fence`.
public protocol FenceRef: Sendable {
    /// The fence for writes that depend on the lock.
    var fence: Fence { get }
}

/// Identifies one acquisition of a lock. A write with a fence throws a `conflict` once that lock is lost. It is plain
/// data, so another process may use it.
public struct Fence: FenceRef, Hashable, Codable {
    /// The key that stores the lock.
    public let key: Data
    /// The holder's `Lock.token`.
    public let token: Int

    /// A fence from the `key` and `token` of another one.
    public init(key: Data, token: Int) {
        self.key = key
        self.token = token
    }

    /// The fence of the lock holder with this token.
    public init(lock name: some DataConvertible, token: Int) throws {
        let name = name.data
        try carry(name)
        self.init(key: lockKey(name: name), token: token)
    }

    /// The fence of the election leader with this token.
    public init(election name: some DataConvertible, token: Int) throws {
        let name = name.data
        try carry(name)
        self.init(key: electionKey(name: name), token: token)
    }

    public var fence: Fence { self }

    var native: DistkvFFI.Fence { .init(key: key, token: Int64(token)) }
}

/// The default of `fence` arguments: the write is not fenced. `nil` is refused, because it may come from a failed
/// `tryLock`.
public struct NoFence: FenceRef {
    /// Creates the value.
    public init() {}

    /// An empty fence, which no write accepts.
    public var fence: Fence { Fence(key: Data(), token: 0) }
}

func fenceArgument(_ given: (any FenceRef)?) throws -> DistkvFFI.Fence? {
    guard let given else {
        throw DistkvError(
            kind: .invalidArgument, message: "the fence is nil; check that the lock was acquired, or pass NoFence()",
            retryable: false, maybeApplied: false, revision: nil)
    }
    if given is NoFence { return nil }
    return given.fence.native
}
