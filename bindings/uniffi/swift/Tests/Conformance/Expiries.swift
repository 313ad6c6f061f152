import Distkv
import Foundation

extension Client {
    /// The call of a script that keeps an expiry, or sets one other than with `put`.
    func expiring(_ verb: String, _ with: inout Arguments, _ handles: Handles) throws -> Call {
        let (ttl, keep) = (try with.time("ttl_ms"), try with.bool("keep_ttl"))
        let timeout = try with.time("timeout_ms")
        switch verb {
        case "increment":
            let (key, by) = (try with.need("key", with.bytes("key")), try with.int("by") ?? 1)
            return { .result(try await self.increment(key, by: by, ttl: ttl, keepTTL: keep, timeout: timeout)) }
        case "update":
            let (key, append) = (try with.need("key", with.bytes("key")), try with.bytes("append"))
            return {
                let revision = try await self.update(key, ttl: ttl, keepTTL: keep, timeout: timeout) { old in
                    append.map { (old ?? Data()) + $0 }
                }
                return .result(revision as Any)
            }
        case "put_many":
            let pairs = try with.need("pairs", with.list("pairs", "pairs", \.pair))
            let lease = try handles.take("lease", from: &with, Lease.self)
            return {
                .result(try await self.putMany(pairs, ttl: ttl, lease: lease, keepTTL: keep == true, timeout: timeout))
            }
        default:
            let (key, value) = (try with.need("key", with.bytes("key")), try with.need("value", with.bytes("value")))
            return { .result(try await self.put(key, value, ttl: ttl, keepTTL: keep == true, timeout: timeout)) }
        }
    }
}
