import Distkv
import Foundation

/// Where one script is played: its nodes, clients and calls under way, by name.
struct Stage {
    private let mode: Mode
    private var nodes: [String: Node] = [:]
    private var clients: [String: Client] = [:]
    private var calls: [String: Task<Outcome, any Error>] = [:]
    /// Everything that is to be closed, also what lost its name.
    private var opened: (nodes: [Node], clients: [Client]) = ([], [])
    private let handles = Handles()
    private var saved = Saved()

    private init(_ mode: Mode) {
        self.mode = mode
    }

    /// Plays a script; throws what did not come out as it says.
    static func play(_ script: Script, _ mode: Mode) async throws {
        var stage = Stage(mode)
        let played: Result<Void, any Error>
        do {
            played = .success(try await stage.play(script))
        } catch {
            played = .failure(error)
        }
        let ended: Result<Void, any Error>
        do {
            ended = .success(try await stage.end())
        } catch {
            ended = .failure(Problem("at the end: \(error)"))
        }
        try played.get()
        try ended.get()
    }

    private mutating func play(_ script: Script) async throws {
        do {
            var with = try resolved(script.node)
            let node = try Node.open(&with)
            try with.end()
            name("node", try await node())
            guard let node = nodes["node"] else { throw Problem("there is none") }
            name("client", try await node.call("client", mode)())
        } catch {
            throw Problem("the script's node: \(error)")
        }
        for (at, step) in script.steps.enumerated() {
            do {
                try await play(step)
            } catch {
                throw Problem("step \(at + 1): \(step.call): \(error)")
            }
        }
    }

    /// Closes everything, clients first.
    private func end() async throws {
        await handles.close()
        for client in opened.clients { try await client.close() }
        for node in opened.nodes.reversed() { try await node.close() }
        try saved.clear()
    }

    private mutating func play(_ step: Step) async throws {
        let clock = ContinuousClock()
        let until = clock.now + .seconds(60)
        while true {
            do {
                return try await attempt(step)
            } catch where step.eventually && clock.now < until {
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    private mutating func attempt(_ step: Step) async throws {
        if case .start(let name) = step.expected {
            let call = try call(step)
            calls[name] = Task { try await call() }
            return
        }
        var all: [Task<Outcome, any Error>] = []
        for _ in 0..<step.atOnce {
            let call = try call(step)
            all.append(Task { try await call() })
        }
        for call in all { try judge(step, await call.result) }
    }

    /// The call of a step, with its arguments.
    private mutating func call(_ step: Step) throws -> Call {
        var with = try resolved(step.with)
        let call = try call(step, &with)
        try with.end()
        return call
    }

    private mutating func call(_ step: Step, _ with: inout Arguments) throws -> Call {
        switch step.call {
        case "open": return try Node.open(&with)
        case "connect": return try Client.connect(&with)
        case "write":
            let directory = try with.need("directory", with.text("directory"))
            let name = try with.need("name", with.text("name"))
            let content = try with.need("content", with.bytes("content"))
            return {
                try content.write(to: URL(fileURLWithPath: directory).appendingPathComponent(name))
                return .nothing
            }
        case "finish":
            guard let call = calls.removeValue(forKey: step.on) else { break }
            return { try await call.value }
        case "cancel":
            guard let call = calls[step.on] else { break }
            return {
                call.cancel()
                return .nothing
            }
        default:
            if let node = nodes[step.on] { return try node.call(step.call, mode) }
            if let client = clients[step.on] { return try client.call(step.call, &with, handles) }
        }
        throw Problem("there is no `\(step.on)` that can do that")
    }

    private mutating func judge(_ step: Step, _ result: Result<Outcome, any Error>) throws {
        switch (result, step.expected) {
        case (.success(.value(let value)), .gives(let expected)):
            if step.name != nil { throw Problem("there is nothing to name") }
            try saved.compare(value, with: expected)
        case (.success(let opened), .gives(let expected)):
            name(step.name ?? "", opened)
            if step.name == nil { throw Problem("what was opened has no name") }
            try saved.compare(.null, with: expected)
        case (.success(let outcome), _):
            name("", outcome)
            throw Problem("does not fail, and gives \(outcome)")
        case (.failure(let error as DistkvError), .fails(let expected)):
            try compare(error, with: expected)
        case (.failure(let error), _):
            throw Problem("fails with \(error)")
        }
    }

    private mutating func compare(_ error: DistkvError, with expected: Failure) throws {
        let kind = "\(error.kind)".prefix(1).uppercased() + "\(error.kind)".dropFirst()
        if let kinds = expected.kinds, !kinds.contains(kind) { throw Problem("fails with another kind: \(error)") }
        if let retryable = expected.retryable, retryable != error.retryable {
            throw Problem("fails with another `retryable`: \(error)")
        }
        if let maybeApplied = expected.maybeApplied, maybeApplied != error.maybeApplied {
            throw Problem("fails with another `maybe_applied`: \(error)")
        }
        for name in expected.names where !error.message.contains(name) {
            throw Problem("fails without naming `\(name)`: \(error)")
        }
        if let revision = expected.revision { try saved.compare(Value(of: error.revision as Any), with: revision) }
        if let check = expected.check { try saved.compare(Value(of: error.failedCheck as Any), with: check) }
    }

    /// Keeps what was opened, under its name.
    private mutating func name(_ name: String, _ outcome: Outcome) {
        switch outcome {
        case .node(let node):
            opened.nodes.append(node)
            nodes[name] = node
            clients[name] = nil
        case .client(let client):
            opened.clients.append(client)
            clients[name] = client
            nodes[name] = nil
        case .value:
            break
        }
    }

    private mutating func resolved(_ arguments: [String: Value]) throws -> Arguments {
        var resolved: [String: Value] = [:]
        for (name, value) in arguments { resolved[name] = try saved.resolve(value) }
        return Arguments(resolved)
    }
}
