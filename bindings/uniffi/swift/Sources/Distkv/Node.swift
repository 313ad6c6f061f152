import Foundation
internal import DistkvFFI

/// A node in this process: it holds replicas, votes, and serves clients. Any task and any thread may use it.
///
/// It runs until it is closed, or until it and the clients created from it are released.
public final class Node: Sendable {
    /// The node's id: 16 hexadecimal digits, kept in its data directory.
    public let id: String
    /// The id of the cluster that it belongs to: 32 hexadecimal digits.
    public let cluster: String
    /// The `HOST:PORT` advertised to other nodes and clients.
    public let address: String
    /// Where it serves metrics and probes, `IP:PORT`; `nil` without the setting `http_listen`.
    public let httpAddress: String?
    private let handle: NodeHandle

    private init(_ handle: NodeHandle) {
        self.handle = handle
        id = handle.id()
        cluster = handle.cluster()
        address = handle.address()
        httpAddress = handle.httpAddress()
    }

    /// Starts a node; returns when it is a member of a cluster and can serve. Given addresses to `join` it joins their
    /// cluster; given none it bootstraps one in an empty directory, or resumes the one in its directory.
    ///
    /// - Parameters:
    ///   - dataDir: the directory with its identity, log and data. `nil`: all in memory, gone with the process,
    ///     which a cluster member must confirm with the setting `in_memory`.
    ///   - listen: `IP:PORT` to listen on; port 0 picks a free one.
    ///   - join: `HOST:PORT` of members, through any of which this node joins.
    ///   - advertise: `HOST:PORT` that other nodes and clients use. `nil`: the listen address.
    ///   - bootstrap: create a cluster even if there are addresses to join, if none belongs to one.
    ///   - partitions: the count at bootstrap, a power of two; setting it turns automatic splits off. `nil`: auto, or the
    ///     cluster's.
    ///   - replicationFactor: the value at bootstrap; `Client.rescale` changes it later. `nil`: 3, or the cluster's.
    ///   - vnodes: virtual nodes, fixed at bootstrap. `nil`: 64, or the cluster's.
    ///   - zone: the failure zone (rack, data centre) of this node.
    ///   - weight: its relative share of the data, 0.01 to 100.
    ///   - startTimeout: how long starting may take: by default 60 s, and without a limit with the setting `peers`.
    ///   - memoryLimit: bytes of memory for caches and memtables, or without a `dataDir` for all keys and
    ///     values. `nil`: 512 MiB, or a quarter of the cgroup's memory limit if that is less.
    ///   - logBudget: bytes that the log of all replicas may take. `nil`: 1 GiB.
    ///   - diskReserve: bytes of disk reserved for flushes and compaction when it is full. `nil`: 256 MiB.
    ///   - snapshotRate: the rate limit for outgoing snapshots, in bytes per second. `nil`: 16 MiB.
    ///   - compactionRate: the rate limit for background writes, in bytes per second. `nil`: 256 MiB.
    ///   - heartbeatInterval: the interval between Raft heartbeats, 10 ms to a third of `electionTimeout`; keep it
    ///     above the round trip between nodes. `nil`: a quarter of `electionTimeout`.
    ///   - electionTimeout: how long followers wait for a silent leader before they may elect another, 100 ms to
    ///     10 s. `nil`: 1 s.
    ///   - bootstrapExpect: create a cluster once this many nodes are up, every address to join answers, and none
    ///     belongs to a cluster. Give all nodes the same value and addresses.
    ///   - featureLevel: the feature level of a new cluster. 19 by default; 18 admits nodes of 0.4.0.
    ///   - scrubRate: the rate limit of the background check of stored data, in bytes per second; 0 disables it.
    ///     `nil`: 4 MiB.
    ///   - scrubInterval: the time between two background checks of stored data. `nil`: a day.
    ///   - rebuild: if `dataDir` is corrupt, set its files aside and rejoin under a new id. Needs `join`.
    ///   - settings: any node option by its name in the config file, as in `["memory_limit": "64MiB"]`. Durations are
    ///     in seconds. Overrides the other parameters.
    public static func start(
        dataDir: String? = nil,
        listen: String = "127.0.0.1:0",
        join: [String] = [],
        advertise: String? = nil,
        bootstrap: Bool = false,
        partitions: Int? = nil,
        replicationFactor: Int? = nil,
        vnodes: Int? = nil,
        zone: String? = nil,
        weight: Double = 1,
        startTimeout: Duration? = nil,
        memoryLimit: Int? = nil,
        logBudget: Int? = nil,
        diskReserve: Int? = nil,
        snapshotRate: Int? = nil,
        compactionRate: Int? = nil,
        heartbeatInterval: Duration? = nil,
        electionTimeout: Duration? = nil,
        bootstrapExpect: Int? = nil,
        featureLevel: Int? = nil,
        scrubRate: Int? = nil,
        scrubInterval: Duration? = nil,
        rebuild: Bool = false,
        settings: [String: String] = [:]
    ) async throws -> Node {
        let options = NodeOptions(
            dataDir: dataDir, listen: listen, join: join, advertise: advertise, bootstrap: bootstrap,
            partitions: partitions.map(Int64.init), replicationFactor: replicationFactor.map(Int64.init),
            vnodes: vnodes.map(Int64.init), zone: zone, weight: weight, startTimeoutMs: startTimeout?.milliseconds,
            memoryLimit: memoryLimit.map(Int64.init), logBudget: logBudget.map(Int64.init),
            diskReserve: diskReserve.map(Int64.init), snapshotRate: snapshotRate.map(Int64.init),
            compactionRate: compactionRate.map(Int64.init), heartbeatIntervalMs: heartbeatInterval?.milliseconds,
            electionTimeoutMs: electionTimeout?.milliseconds, bootstrapExpect: bootstrapExpect.map(Int64.init),
            featureLevel: featureLevel.map(Int64.init), scrubRate: scrubRate.map(Int64.init),
            scrubIntervalMs: scrubInterval?.milliseconds, rebuild: rebuild, settings: settings)
        return Node(try await call { try await NodeHandle.start(options: options, cancel: $0) })
    }

    /// Returns an in-process client of this node. Closing it leaves the node running.
    public func client() throws -> Client {
        try Client(callNow { try handle.client() })
    }

    /// Returns the status of the node and its cluster.
    public func status() async throws -> Status {
        Status(try await call { try await self.handle.status(cancel: $0) })
    }

    /// The node's metrics in the Prometheus text format.
    public func metrics() async throws -> String {
        try await call { try await self.handle.metrics(cancel: $0) }
    }

    /// Moves the replicas and the vote of an ephemeral node to other members, as `Client.drain` does.
    public func drain() async throws {
        try await call { try await self.handle.drain(cancel: $0) }
    }

    /// Decommissions the node, and returns once its replicas have moved to other nodes and it is removed. There is no
    /// timeout; cancelling stops only the wait. Close the node afterwards. It can never rejoin.
    public func leave() async throws {
        try await call { try await self.handle.leave(cancel: $0) }
    }

    /// Suspends until the node has left the cluster or was removed, at anyone's request. Close it afterwards.
    public func awaitDeparture() async throws {
        try await call { try await self.handle.departed(cancel: $0) }
    }

    /// Stops the node. Returns once calls in flight have ended, all acknowledged writes are on disk, its threads have
    /// exited, and the directory and port are released. Later calls throw `closed`; closing twice is not an error.
    public func close() async throws {
        try await callAside { [handle] in try handle.shutdown() }
    }

    /// The blocking form of `close`, for code that cannot await, such as `defer`.
    public func syncClose() throws {
        try callNow { try handle.shutdown() }
    }
}

extension Node: CustomStringConvertible {
    public var description: String { "Node(id: \(id), address: \(address), cluster: \(cluster))" }
}

/// The version of the native library.
public func version() -> String {
    DistkvFFI.version()
}
