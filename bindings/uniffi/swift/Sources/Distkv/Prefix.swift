internal import DistkvFFI
import Foundation

extension Client {
    /// The number of keys with a prefix; by default, of all keys. Like a scan, it does not read from a single point in
    /// time, and `timeout` applies to each page.
    public func count(
        prefix: any DataConvertible = Data(),
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> Int {
        let prefix = prefix.data
        try carry(prefix)
        let options = CallOptions(reading: consistency, prefer: prefer, timeout: timeout)
        return Int(try await call { try await self.handle.count(prefix: prefix, options: options, cancel: $0) })
    }

    /// Deletes the keys with a prefix and returns their number. Not atomic: after a failure, some may be deleted.
    ///
    /// - Parameters:
    ///   - allowAll: whether the prefix may be empty, which deletes every key.
    ///   - timeout: applies to each page.
    @discardableResult
    public func deletePrefix(
        _ prefix: some DataConvertible, allowAll: Bool = false, timeout: Duration? = nil
    ) async throws -> Int {
        let prefix = prefix.data
        try carry(prefix)
        let options = CallOptions(changing: timeout)
        let deleted = try await call {
            try await self.handle.deletePrefix(prefix: prefix, allowAll: allowAll, options: options, cancel: $0)
        }
        return Int(deleted)
    }
}
