internal import DistkvFFI
import Foundation

/// The state of all keys at one instant, from `Client.snapshot`. It holds no lock, and has no limit on the keys that
/// are read. Any number of tasks may use it at once.
///
/// The nodes keep the values that are replaced meanwhile, until nothing refers to it or its scans. It also ends after
/// 10 minutes without a read, and if a node that holds a part of it stops. Reads then throw `unavailable`.
public struct Snapshot: Sendable {
    let client: Client

    /// As `Client.get`.
    public func get(_ key: some DataConvertible, timeout: Duration? = nil) async throws -> Data? {
        try await client.get(key, timeout: timeout)
    }

    /// As `Client.getString`.
    public func getString(_ key: some DataConvertible, timeout: Duration? = nil) async throws -> String? {
        try await client.getString(key, timeout: timeout)
    }

    /// As `Client.getMany`.
    public func getMany(_ keys: some Sequence<some DataConvertible>, timeout: Duration? = nil) async throws -> [Data?] {
        try await client.getMany(keys, timeout: timeout)
    }

    /// As `Client.scan`.
    public func scan(
        prefix: (any DataConvertible)? = nil,
        start: (any DataConvertible)? = nil,
        end: (any DataConvertible)? = nil,
        after: (any DataConvertible)? = nil,
        reverse: Bool = false,
        limit: Int? = nil,
        keysOnly: Bool = false,
        timeout: Duration? = nil
    ) -> Scan {
        client.scan(
            prefix: prefix, start: start, end: end, after: after, reverse: reverse, limit: limit, keysOnly: keysOnly,
            timeout: timeout)
    }

    /// As `Client.count`.
    public func count(prefix: any DataConvertible = Data(), timeout: Duration? = nil) async throws -> Int {
        try await client.count(prefix: prefix, timeout: timeout)
    }
}

extension Client {
    /// The state of all keys at one instant during this call.
    public func snapshot(timeout: Duration? = nil) async throws -> Snapshot {
        let taken = try await call { try await self.handle.snapshot(timeoutMs: timeout?.milliseconds, cancel: $0) }
        return try Snapshot(client: Client(taken, timeout: self.timeout))
    }
}
