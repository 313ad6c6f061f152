import Distkv
import Foundation

/// The watches, leases, locks and jobs of one script, by name.
final class Handles: @unchecked Sendable {
    /// Guards the other properties.
    private let mutex = NSLock()
    private var named: [String: any Sendable] = [:]
    private var opened: [any Sendable] = []
    private var lastEvents: [String: Event] = [:]

    func keep(_ handle: some Sendable, as name: String) {
        mutex.withLock {
            named[name] = handle
            opened.append(handle)
        }
    }

    func find<T>(_ name: String, _: T.Type) throws -> T {
        guard let handle = mutex.withLock({ named[name] }) as? T else {
            throw Problem("there is no \(T.self) `\(name)`")
        }
        return handle
    }

    /// The handle that an optional argument names.
    func take<T>(_ argument: String, from with: inout Arguments, _ type: T.Type) throws -> T? {
        try with.text(argument).map { try find($0, type) }
    }

    /// The cursor of the last event that `events` took from a watch.
    func cursor(of name: String) throws -> String {
        guard let event = mutex.withLock({ lastEvents[name] }) else { throw Problem("`\(name)` had no event") }
        return event.cursor
    }

    /// One of the `writes` of a script's `commit`.
    func write(_ value: Value) throws -> Write {
        if let change = value.change { return Write(change) }
        guard case .list(let action) = value else { throw Problem("unknown write \(value)") }
        if action.count == 3, action[0] == .text("add"), let key = action[1].data, case .number(let by) = action[2] {
            return .add(key, by: Int(by))
        }
        if action.count == 3, action[0] == .text("put_keep"), let key = action[1].data, let value = action[2].data {
            return .put(key, value, keepTTL: true)
        }
        let put = try expiringPut(action)
        return .put(put.key, put.value, ttl: put.ttl, lease: put.lease)
    }

    /// The arguments of `put_ttl` or `put_lease`.
    func expiringPut(_ action: [Value]) throws -> (key: Data, value: Data, ttl: Duration?, lease: Lease?) {
        if action.count == 4, let key = action[1].data, let value = action[2].data {
            switch (action[0], action[3]) {
            case (.text("put_ttl"), .number(let ttl)): return (key, value, .milliseconds(Int(ttl)), nil)
            case (.text("put_lease"), .text(let name)): return (key, value, nil, try find(name, Lease.self))
            default: break
            }
        }
        throw Problem("unknown write \(action)")
    }

    /// The call of a script on a handle; `nil` for other operations.
    func call(_ verb: String, _ with: inout Arguments) throws -> Call? {
        let verbs = [
            "revoke", "release", "ack", "retry", "release_job", "fail_job", "renew", "is_lost", "wait_lost", "events",
            "unwatch",
        ]
        guard verbs.contains(verb) else { return nil }
        let name = try with.need("handle", with.text("handle"))
        switch (verb, try find(name, (any Sendable).self)) {
        case ("revoke", let lease as Lease):
            return {
                try await lease.revoke()
                return .nothing
            }
        case ("release", let lock as Lock): return { .result(try await lock.release()) }
        case ("renew", let lease as Lease): return waiting { try await lease.renew() }
        case ("renew", let lock as Lock): return waiting { try await lock.renew() }
        case ("is_lost", let lease as Lease): return { .result(lease.isLost) }
        case ("is_lost", let lock as Lock): return { .result(lock.isLost) }
        case ("wait_lost", let lease as Lease): return waiting { try await lease.awaitLoss() }
        case ("wait_lost", let lock as Lock): return waiting { try await lock.awaitLoss() }
        case ("renew", let job as Job): return waiting { try await job.renew() }
        case ("is_lost", let job as Job): return { .result(job.isLost) }
        case ("wait_lost", let job as Job): return waiting { try await job.awaitLoss() }
        case ("ack", let job as Job): return waiting { try await job.ack() }
        case ("release_job", let job as Job): return waiting { try await job.release() }
        case ("fail_job", let job as Job):
            let error = try with.need("error", with.text("error"))
            return waiting { try await job.fail(error) }
        case ("retry", let job as Job):
            let delay = try with.time("delay_ms")
            return waiting { try await job.retry(delay: delay) }
        case ("events", let watch as Watch):
            let count = try with.need("count", with.int("count"))
            return { try await inTime { try await self.events(count, of: watch, named: name) } }
        case ("unwatch", let watch as Watch):
            return {
                watch.close()
                return .nothing
            }
        default: throw Problem("`\(name)` cannot do that")
        }
    }

    private func events(_ count: Int, of watch: Watch, named name: String) async throws -> Outcome {
        var events: [Event] = []
        for try await event in watch.prefix(count) { events.append(event) }
        // The sequence of a closed watch ends, and `next` reports why.
        while events.count < count { events.append(try await watch.next()) }
        mutex.withLock { lastEvents[name] = events.last }
        events.sort { $0.key.lexicographicallyPrecedes($1.key) }
        return .value(.list(events.map { .list([.bytes($0.key), $0.value.map(Value.bytes) ?? .null]) }))
    }

    /// Closes all handles, ignoring errors.
    func close() async {
        for handle in mutex.withLock({ opened }) {
            (handle as? Watch)?.close()
            try? await (handle as? Lease)?.revoke()
            _ = try? await (handle as? Lock)?.release()
        }
    }
}

private func waiting(_ wait: @escaping @Sendable () async throws -> Void) -> Call {
    {
        try await inTime {
            try await wait()
            return .nothing
        }
    }
}

private func inTime(_ call: @escaping Call) async throws -> Outcome {
    try await withThrowingTaskGroup(of: Outcome.self) { group in
        group.addTask { try await call() }
        group.addTask {
            try await Task.sleep(for: .seconds(10))
            throw Problem("timed out")
        }
        defer { group.cancelAll() }
        return try await group.next() ?? .nothing
    }
}
