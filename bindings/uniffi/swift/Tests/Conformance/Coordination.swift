import Distkv
import Foundation

extension Client {
    /// The call of a script that uses TTLs, leases, locks, jobs or watches; `nil` for other calls.
    func coordinate(_ verb: String, _ with: inout Arguments, _ handles: Handles) throws -> Call? {
        let expires = ["ttl_ms", "lease"].contains { with.peek($0) != nil }
        if with.peek("keep_ttl") != nil || expires && ["increment", "update", "put_many"].contains(verb) {
            return try expiring(verb, &with, handles)
        }
        switch verb {
        case "put" where ["ttl_ms", "lease", "fence"].contains(where: { with.peek($0) != nil }):
            let (key, value) = (try with.required("key"), try with.required("value"))
            let (revision, absent) = (try with.int("if_revision"), try with.bool("if_absent") ?? false)
            let (ttl, timeout) = (try with.time("ttl_ms"), try with.time("timeout_ms"))
            let lease = try handles.take("lease", from: &with, Lease.self)
            let lock: (any FenceRef)? = try handles.take("fence", from: &with, Lock.self)
            let fence: any FenceRef = lock ?? NoFence()
            return {
                .result(
                    try await self.put(
                        key, value, ifRevision: revision, ifAbsent: absent, ttl: ttl, lease: lease, fence: fence,
                        timeout: timeout))
            }
        case "delete" where with.peek("fence") != nil:
            let (key, fence) = (try with.required("key"), try handles.take("fence", from: &with, Lock.self))
            let (revision, timeout) = (try with.int("if_revision"), try with.time("timeout_ms"))
            return { .result(try await self.delete(key, ifRevision: revision, fence: fence, timeout: timeout)) }
        case "ttl":
            let key = try with.required("key")
            return { .value(try await self.ttl(key).map(described) ?? .null) }
        case "set_ttl":
            let (key, revision) = (try with.required("key"), try with.int("if_revision"))
            if with.peek("ttl_ms") == .null { _ = with.take("ttl_ms") }
            let ttl = try with.time("ttl_ms")
            return { .result(try await self.setTTL(key, ttl, ifRevision: revision)) }
        case "claim":
            let (name, jobs) = (try with.need("handle", with.text("handle")), queue(try with.required("queue")))
            let (wait, ttl) = (try with.time("wait_ms"), try with.time("ttl_ms") ?? .seconds(30))
            let (most, manual) = (try with.int("max_attempts"), try with.bool("manual_renewal") ?? false)
            let (backoff, longest) = (try with.time("backoff_ms"), try with.time("max_backoff_ms"))
            return {
                let job: Job?
                if most == nil && backoff == nil {
                    job = try await jobs.claim(wait: wait, ttl: ttl, manualRenewal: manual, maxBackoff: longest)
                } else {
                    job = try await jobs.claim(
                        wait: wait, ttl: ttl, maxAttempts: most ?? 25, manualRenewal: manual,
                        backoff: backoff ?? .seconds(1), maxBackoff: longest)
                }
                guard let job else { return .nothing }
                handles.keep(job, as: name)
                return .result((id: job.id, value: job.value, attempts: job.attempts, queue: job.queue))
            }
        case "work":
            return try working(&with)
        case "leader":
            let name = try with.required("name")
            return { .result(try await self.leader(name)?.value as Any) }
        case "lease", "lock", "try_lock", "campaign", "watch", "observe":
            let name = try with.need("handle", with.text("handle"))
            let open = try opening(verb, &with, handles)
            return {
                guard let handle = try await open() else { return .nothing }
                handles.keep(handle, as: name)
                return .result((handle as? Lock)?.token as Any)
            }
        default:
            return try handles.call(verb, &with)
        }
    }

    private func opening(
        _ verb: String, _ with: inout Arguments, _ handles: Handles
    ) throws -> @Sendable () async throws -> (any Sendable)? {
        switch verb {
        case "lease":
            let ttl = try with.need("ttl_ms", with.time("ttl_ms"))
            let manual = try with.bool("manual_renewal") ?? false
            return { try await self.lease(ttl: ttl, manualRenewal: manual) }
        case "lock":
            let (name, ttl) = (try with.required("name"), try with.need("ttl_ms", with.time("ttl_ms")))
            let wait = try with.time("wait_ms")
            let (label, manual) = (try with.text("label"), try with.bool("manual_renewal") ?? false)
            return { try await self.lock(name, ttl: ttl, wait: wait, label: label, manualRenewal: manual) }
        case "try_lock":
            let (name, ttl) = (try with.required("name"), try with.need("ttl_ms", with.time("ttl_ms")))
            let (label, manual) = (try with.text("label"), try with.bool("manual_renewal") ?? false)
            return {
                try await self.tryLock(name, ttl: ttl, label: label, manualRenewal: manual).map { $0 as any Sendable }
            }
        case "campaign":
            let (name, ttl) = (try with.required("name"), try with.need("ttl_ms", with.time("ttl_ms")))
            let (value, wait) = (try with.required("value"), try with.time("wait_ms"))
            let manual = try with.bool("manual_renewal") ?? false
            return { try await self.campaign(name, value, ttl: ttl, wait: wait, manualRenewal: manual) }
        case "observe":
            let name = try with.required("name")
            return { try await self.observe(name) }
        default:
            let (key, prefix) = (try with.bytes("key"), try with.bytes("prefix"))
            let (initial, mark) = (try with.bool("initial") ?? false, try with.bool("mark_synced") ?? false)
            let cursor = try with.text("cursor") ?? with.text("cursor_of").map(handles.cursor)
            return { try await self.watch(key, prefix: prefix, initial: initial, markSynced: mark, cursor: cursor) }
        }
    }
}

private func described(_ ttl: TTL) -> Value {
    let seconds = ttl.remaining.map { Value.number(($0 / Duration.seconds(100)).rounded(.up) * 100) }
    return .record(["expires": .bool(seconds != nil), "leased": .bool(ttl.leased), "seconds": seconds ?? .null])
}

extension Arguments {
    fileprivate mutating func required(_ name: String) throws -> Data {
        let given = try bytes(name)
        return try need(name, given)
    }
}
