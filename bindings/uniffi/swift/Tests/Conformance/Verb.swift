import Distkv
import Foundation

/// What a call came to.
enum Outcome: Sendable {
    /// A result, to be compared.
    case value(Value)
    /// A node, to be given a name.
    case node(Node)
    /// A client, to be given a name.
    case client(Client)

    static func result(_ result: Any) -> Outcome { .value(Value(of: result)) }
    static let nothing = Outcome.value(.null)

    static func changes(_ changes: [Changed]) -> Outcome {
        .value(
            .list(
                changes.map { changed in
                    switch changed {
                    case .put(let revision): .number(Double(revision))
                    case .deleted(let existed): .bool(existed)
                    }
                }))
    }
}

/// A call that is ready to be made.
typealias Call = @Sendable () async throws -> Outcome

private let consistencies: [String: Consistency] = ["linearizable": .linearizable, "lease": .lease, "stale": .stale]
let permissions: [String: Permission] = ["read": .read, "write": .write, "readwrite": .readWrite]
private let preferences: [String: Prefer] = ["leader": .leader, "nearest": .nearest]

// Swift cannot leave an argument out at run time. So where a script gives none but what must be there, the call here has no
// others either, and takes its own defaults; where it gives some, those it leaves out are as documented.

extension Client {
    /// The call of a script with these arguments.
    func call(_ verb: String, _ with: inout Arguments, _ handles: Handles) throws -> Call {
        if let call = try coordinate(verb, &with, handles) { return call }
        switch verb {
        case "put":
            let key = try with.need("key", with.bytes("key"))
            let value = try with.need("value", with.bytes("value"))
            if with.isEmpty { return { .result(try await self.put(key, value)) } }
            let (revision, absent) = (try with.int("if_revision"), try with.bool("if_absent") ?? false)
            let timeout = try with.time("timeout_ms")
            return {
                .result(try await self.put(key, value, ifRevision: revision, ifAbsent: absent, timeout: timeout))
            }
        case "get":
            let key = try with.need("key", with.bytes("key"))
            if with.isEmpty { return { .result(try await self.getEntry(key) as Any) } }
            let (consistency, prefer, timeout) = try with.reading()
            return {
                .result(
                    try await self.getEntry(key, consistency: consistency, prefer: prefer, timeout: timeout) as Any)
            }
        case "delete":
            let key = try with.need("key", with.bytes("key"))
            let (revision, timeout) = (try with.int("if_revision"), try with.time("timeout_ms"))
            return { .result(try await self.delete(key, ifRevision: revision, timeout: timeout)) }
        case "get_many":
            let keys = try with.need("keys", with.list("keys", "bytes", \.data))
            if with.isEmpty { return { .result(try await self.getMany(keys)) } }
            let (consistency, prefer, timeout) = try with.reading()
            return {
                .result(try await self.getMany(keys, consistency: consistency, prefer: prefer, timeout: timeout))
            }
        case "put_many":
            let pairs = try with.need("pairs", with.list("pairs", "pairs", \.pair))
            let timeout = try with.time("timeout_ms")
            return { .result(try await self.putMany(pairs, timeout: timeout)) }
        case "batch":
            let changes = try with.need("changes", with.list("changes", "changes", \.change))
            let timeout = try with.time("timeout_ms")
            return { .changes(try await self.batch(changes, timeout: timeout)) }
        case "commit":
            let checks = try with.need("checks", with.list("checks", "checks", \.check))
            let given = try with.need("writes", with.list("writes", "writes") { $0 })
            let (changes, writes) = (given.compactMap(\.change), try given.map(handles.write))
            let lock: (any FenceRef)? = try handles.take("fence", from: &with, Lock.self)
            let fence: any FenceRef = lock ?? NoFence()
            let timeout = try with.time("timeout_ms")
            if lock == nil && changes.count == writes.count {
                return { .changes(try await self.commit(checks: checks, writes: changes, timeout: timeout)) }
            }
            return { .changes(try await self.commit(checks: checks, writes: writes, fence: fence, timeout: timeout)) }
        case "transact":
            return try transaction(&with, handles)
        case "scan":
            return try scan(&with)
        case "update":
            let key = try with.need("key", with.bytes("key"))
            let (append, timeout) = (try with.bytes("append"), try with.time("timeout_ms"))
            return {
                .result(
                    try await self.update(key, timeout: timeout) { old in append.map { (old ?? Data()) + $0 } } as Any)
            }
        case "close":
            return {
                try await self.close()
                return .nothing
            }
        default:
            return try declared(verb, &with)
        }
    }

    private func scan(_ with: inout Arguments) throws -> Call {
        let take = try with.int("take") ?? .max
        let keysOnly = try with.bool("keys_only") ?? false
        let scan: Scan
        if with.isEmpty && !keysOnly {
            scan = self.scan()
        } else {
            let (prefix, start, end) = (try with.bytes("prefix"), try with.bytes("start"), try with.bytes("end"))
            let (reverse, limit) = (try with.bool("reverse") ?? false, try with.int("limit"))
            let (consistency, prefer, timeout) = try with.reading()
            scan = self.scan(
                prefix: prefix, start: start, end: end, after: try with.bytes("after"), reverse: reverse, limit: limit,
                keysOnly: keysOnly, consistency: consistency, prefer: prefer, timeout: timeout)
        }
        return {
            var taken: [Value] = []
            for try await item in scan {
                taken.append(keysOnly ? .bytes(item.key) : .list([.bytes(item.key), .bytes(item.value)]))
                if taken.count == take { break }
            }
            return .value(.list(taken))
        }
    }
}

extension Node {
    /// The call of a script.
    func call(_ verb: String, _ mode: Mode) throws -> Call {
        switch verb {
        case "id": return { .result(self.id) }
        case "cluster": return { .result(self.cluster) }
        case "address": return { .result(self.address) }
        case "client":
            return {
                switch mode {
                case .embedded: .client(try self.client())
                case .thin: .client(try await Client.connect(self.address))
                }
            }
        case "leave":
            return {
                try await self.leave()
                return .nothing
            }
        case "drain":
            return {
                try await self.drain()
                return .nothing
            }
        case "departed":
            return {
                try await self.awaitDeparture()
                return .result(true)
            }
        case "close":
            return {
                try await self.close()
                return .nothing
            }
        default: throw Problem("a node has no such verb")
        }
    }

    /// The call of a script that starts a node.
    static func open(_ with: inout Arguments) throws -> Call {
        if with.isEmpty { return { .node(try await Node.start()) } }
        let (dataDir, listen) = (try with.text("data_dir"), try with.text("listen") ?? "127.0.0.1:0")
        let (join, advertise) = (try with.texts("join") ?? [], try with.text("advertise"))
        let (bootstrap, partitions) = (try with.bool("bootstrap") ?? false, try with.int("partitions"))
        let (replicationFactor, vnodes) = (try with.int("replication_factor"), try with.int("vnodes"))
        let (zone, weight) = (try with.text("zone"), try with.fraction("weight") ?? 1)
        let timeout = try with.time("timeout_ms") ?? .seconds(60)
        let (memoryLimit, logBudget) = (try with.int("memory_limit"), try with.int("log_budget"))
        let (diskReserve, snapshotRate) = (try with.int("disk_reserve"), try with.int("snapshot_rate"))
        let compactionRate = try with.int("compaction_rate")
        let heartbeatInterval = try with.time("heartbeat_interval_ms")
        let electionTimeout = try with.time("election_timeout_ms")
        let bootstrapExpect = try with.int("bootstrap_expect")
        let featureLevel = try with.int("feature_level")
        let ephemeral = try with.bool("ephemeral") ?? false
        let inMemory = try with.bool("in_memory") ?? false
        return {
            .node(
                try await Node.start(
                    dataDir: dataDir, listen: listen, join: join, advertise: advertise, bootstrap: bootstrap,
                    partitions: partitions, replicationFactor: replicationFactor, vnodes: vnodes, zone: zone,
                    weight: weight, startTimeout: timeout, memoryLimit: memoryLimit, logBudget: logBudget,
                    diskReserve: diskReserve, snapshotRate: snapshotRate, compactionRate: compactionRate,
                    heartbeatInterval: heartbeatInterval, electionTimeout: electionTimeout,
                    bootstrapExpect: bootstrapExpect, featureLevel: featureLevel,
                    settings: ["ephemeral": String(ephemeral), "in_memory": String(inMemory)]))
        }
    }
}

extension Client {
    /// The call of a script that connects a client.
    static func connect(_ with: inout Arguments) throws -> Call {
        let endpoints = try with.need("endpoints", with.text("endpoints"))
        guard let timeout = try with.time("timeout_ms") else {
            return { .client(try await Client.connect(endpoints)) }
        }
        return { .client(try await Client.connect(endpoints, timeout: timeout)) }
    }
}

extension Arguments {
    mutating func newcomers(_ name: String) throws -> [Newcomer] {
        try (list(name, "nodes", \.fields) ?? []).map { fields in
            var node = Arguments(fields)
            let (weight, zone) = (try node.fraction("weight"), try node.text("zone"))
            try node.end()
            return weight.map { Newcomer(weight: $0, zone: zone) } ?? Newcomer(zone: zone)
        }
    }

    mutating func reading() throws -> (Consistency, Prefer, Duration?) {
        let consistency = try word("consistency", consistencies) ?? .linearizable
        return (consistency, try word("prefer", preferences) ?? .leader, try time("timeout_ms"))
    }
}

extension Value {
    fileprivate var fields: [String: Value]? {
        if case .record(let fields) = self { fields } else { nil }
    }

    var pair: (Data, Data)? {
        guard case .list(let pair) = self, pair.count == 2, let key = pair[0].data, let value = pair[1].data
        else { return nil }
        return (key, value)
    }

    fileprivate var check: Check? {
        guard case .list(let check) = self, check.count >= 2, let first = check[1].data else { return nil }
        switch (check[0], check.dropFirst(2).first) {
        case (.text("revision"), .number(let revision)?): return .revision(first, Int(revision))
        case (.text("absent"), nil): return .absent(first)
        case (.text("range"), let end?): return .range(start: first, end: end.data)
        case (.text("prefix"), nil): return .prefix(first)
        default: return nil
        }
    }

    var change: Change? {
        guard case .list(let change) = self else { return nil }
        switch (change.first, change.dropFirst().map(\.data)) {
        case (.text("put")?, let rest):
            guard rest.count == 2, let key = rest[0], let value = rest[1] else { return nil }
            return .put(key, value)
        case (.text("delete")?, let rest):
            guard rest.count == 1, let key = rest[0] else { return nil }
            return .delete(key)
        default:
            return nil
        }
    }
}
