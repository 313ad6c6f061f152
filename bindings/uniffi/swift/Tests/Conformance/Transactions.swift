import Distkv
import Foundation

private struct Raised: Error {}

extension Client {
    /// The call that runs the `body` of a script in a transaction.
    func transaction(_ with: inout Arguments, _ handles: Handles) throws -> Call {
        let body = try with.need(
            "body", with.list("body", "steps") { if case .list(let step) = $0 { step } else { nil } })
        let timeout = try with.time("timeout_ms")
        return {
            var attempts = 0
            var raised = false
            var reads: [Value] = []
            do {
                try await self.transact(timeout: timeout) { tx in
                    attempts += 1
                    reads = []
                    for step in body {
                        let read = try await self.run(step, in: tx, handles, interfere: attempts == 1)
                        if let read { reads.append(read) }
                    }
                }
            } catch is Raised {
                raised = true
            }
            return .value(.record(["attempts": Value(of: attempts), "raised": .bool(raised), "reads": .list(reads)]))
        }
    }

    /// Runs one step, and returns what it read, if it is a read.
    private func run(_ step: [Value], in tx: Transaction, _ handles: Handles, interfere: Bool) async throws -> Value? {
        switch (step.first, step.dropFirst().first) {
        case (.text("get")?, let key?):
            return Value(of: try await tx.get(bytes(key)) as Any)
        case (.text("get_many")?, .list(let keys)?):
            return Value(of: try await tx.getMany(keys.map(bytes)))
        case (.text("scan")?, .record(let fields)?):
            var with = Arguments(fields)
            let keysOnly = try with.bool("keys_only") ?? false
            let pairs = try await tx.scan(
                prefix: with.bytes("prefix"), start: with.bytes("start"), end: with.bytes("end"),
                after: with.bytes("after"), reverse: with.bool("reverse") ?? false, limit: with.int("limit"),
                keysOnly: keysOnly)
            try with.end()
            return .list(pairs.map { keysOnly ? .bytes($0.key) : .list([.bytes($0.key), .bytes($0.value)]) })
        case (.text("put")?, let key?) where step.count == 3:
            try tx.put(bytes(key), bytes(step[2]))
        case (.text("put_ttl")?, _), (.text("put_lease")?, _):
            let put = try handles.expiringPut(step)
            try tx.put(put.key, put.value, ttl: put.ttl, lease: put.lease)
        case (.text("put_keep")?, let key?) where step.count == 3:
            try tx.put(bytes(key), bytes(step[2]), keepTTL: true)
        case (.text("add")?, let key?) where step.count == 3:
            guard case .number(let by) = step[2] else { throw Problem("invalid amount of add") }
            try tx.add(bytes(key), by: Int(by))
        case (.text("increment")?, let key?) where step.count == 4:
            guard case .number(let by) = step[2], case .record(let fields) = step[3] else {
                throw Problem("invalid arguments of increment")
            }
            var with = Arguments(fields)
            let (ttl, keep) = (try with.time("ttl_ms"), try with.bool("keep_ttl"))
            try with.end()
            return Value(of: try await tx.increment(bytes(key), by: Int(by), ttl: ttl, keepTTL: keep))
        case (.text("enqueue")?, let name?) where step.count == 4:
            guard case .number(let delay) = step[3] else { throw Problem("invalid arguments of enqueue") }
            return .text(try tx.enqueue(bytes(name), bytes(step[2]), delay: .milliseconds(Int(delay))))
        case (.text("ack")?, .text(let name)?):
            try tx.ack(handles.find(name, Job.self))
        case (.text("fence")?, .text(let name)?):
            try tx.fence(handles.find(name, Lock.self))
        case (.text("delete")?, let key?):
            try tx.delete(bytes(key))
        case (.text("interfere")?, let key?) where step.count == 3:
            if interfere { try await put(bytes(key), bytes(step[2])) }
        case (.text("raise")?, nil):
            throw Raised()
        default:
            throw Problem("unknown transaction step \(step)")
        }
        return nil
    }
}

private func bytes(_ value: Value) throws -> Data {
    guard let data = value.data else { throw Problem("\(value) is not bytes") }
    return data
}
