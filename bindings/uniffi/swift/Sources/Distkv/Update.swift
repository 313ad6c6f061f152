import Foundation
internal import DistkvFFI

extension Client {
    /// An atomic read-modify-write: applies `change` to the value and writes the result, retrying on conflict. Returns
    /// the new revision, or `nil` if `change` returned `nil` to leave the key unchanged.
    ///
    /// Throws a `DistkvError` of kind `conflict` if conflicts last for `timeout`, or after 1000 attempts. An error from
    /// `change` is rethrown, and leaves the key unchanged.
    ///
    /// - Parameter change: receives the value, `nil` for an absent key. It may wait and use the store. It may be called
    ///   several times; only its last result is written.
    @discardableResult
    public func update(
        _ key: some DataConvertible,
        timeout: Duration? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ change: (Data?) async throws -> (any DataConvertible)?
    ) async throws -> Int? {
        try await update(key, ttl: nil, keepTTL: nil, timeout: timeout, isolation: isolation, change)
    }

    /// The same for a key that expires: `ttl` restarts its TTL, and `keepTTL: false` removes its TTL or lease.
    @discardableResult
    @_disfavoredOverload
    public func update(
        _ key: some DataConvertible,
        ttl: Duration? = nil,
        keepTTL: Bool? = nil,
        timeout: Duration? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ change: (Data?) async throws -> (any DataConvertible)?
    ) async throws -> Int? {
        let (key, ttl) = (key.data, TtlOptions(ttlMs: ttl?.milliseconds, keepTtl: keepTTL))
        try carry(key)
        let update = try callNow { try handle.update(key: key, ttl: ttl, options: CallOptions(changing: timeout)) }
        var made: Data?
        while true {
            switch try await call({ [made] in try await update.next(made: made, cancel: $0) }) {
            case .found(let value):
                made = try await change(value)?.data
                try carry(made)
            case .over(let revision): return revision.map(Int.init)
            }
        }
    }
}
