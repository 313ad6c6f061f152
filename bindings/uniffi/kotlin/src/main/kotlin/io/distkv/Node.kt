package io.distkv

import io.distkv.ffi.NodeHandle
import io.distkv.ffi.NodeOptions
import kotlin.time.Duration

/**
 * A node in this process: it holds replicas, votes, and serves clients. Any thread and any coroutine may use it.
 *
 * It runs until it is closed, until it and the clients created from it are garbage collected, or until the JVM shuts
 * down, which closes it cleanly.
 *
 * @property id 16 hexadecimal digits, kept in its data directory.
 * @property cluster the id of the cluster that it belongs to: 32 hexadecimal digits.
 * @property address the `HOST:PORT` advertised to other nodes and clients.
 * @property httpAddress where it serves metrics and probes, `IP:PORT`; `null` without the setting `http_listen`.
 */
public class Node private constructor(private val handle: NodeHandle) : AutoCloseable {
    public val id: String = handle.id()
    public val cluster: String = handle.cluster()
    public val address: String = handle.address()
    public val httpAddress: String? = handle.httpAddress()

    /** Returns an in-process client of this node. Closing it leaves the node running. */
    public fun client(): Client = Client(native { handle.client() }, node = this)

    /** Returns the status of the node and its cluster. */
    public suspend fun status(): Status = awaited { handle.status() }

    /** The node's metrics in the Prometheus text format. */
    public suspend fun metrics(): String = awaited { handle.metrics() }

    /** Moves the replicas and the vote of an ephemeral node to other members, as [Client.drain] does. */
    public suspend fun drain(): Unit = awaited { handle.drain() }

    /**
     * Decommissions the node, and returns once its replicas have moved to other nodes and it is removed. There is no
     * timeout; `withTimeout` stops only the wait. Close the node afterwards. It can never rejoin.
     */
    public suspend fun leave(): Unit = awaited { handle.leave() }

    /** Suspends until the node has left the cluster or was removed, at anyone's request. Close it afterwards. */
    public suspend fun awaitDeparture(): Unit = awaited { handle.departed() }

    /**
     * Stops the node. Blocks until calls in flight have ended, all acknowledged writes are on disk and its threads have
     * exited. Later calls throw [DistkvException.Closed]; closing twice is not an error.
     */
    override fun close() {
        try {
            native { handle.shutdown() }
        } finally {
            Running.remove(this)
        }
    }

    override fun toString(): String = "Node(id=$id, address=$address, cluster=$cluster)"

    public companion object {
        /**
         * Starts a node; returns when it is a member of a cluster and can serve. Given addresses to [join] it joins
         * their cluster; given none it bootstraps one in an empty directory, or resumes the one in its directory.
         *
         * @param dataDir the directory with its identity, log and data. `null`: all in memory, gone with the process,
         *   which a cluster member must confirm with the setting `in_memory`.
         * @param listen `IP:PORT` to listen on; port 0 picks a free one.
         * @param join `HOST:PORT` of members, through any of which this node joins.
         * @param advertise `HOST:PORT` that other nodes and clients use. `null`: the listen address.
         * @param bootstrap create a cluster even if there are addresses to join, if none belongs to one.
         * @param bootstrapExpect create a cluster once this many nodes are up, every address to join answers, and none
         * belongs to a cluster. Give all nodes the same value and addresses.
         * @param featureLevel the feature level of a new cluster. 19 by default; 18 admits nodes of 0.4.0.
         * @param partitions the count at bootstrap, a power of two; setting it turns automatic splits off. `null`: auto, or
         * the cluster's.
         * @param replicationFactor the value at bootstrap; [Client.rescale] changes it later. `null`: 3, or the cluster's.
         * @param vnodes virtual nodes, fixed at bootstrap. `null`: 64, or the cluster's.
         * @param zone the failure zone (rack, data centre) of this node.
         * @param weight its relative share of the data, 0.01 to 100.
         * @param startTimeout how long starting may take: by default 60 s, and without a limit with the setting `peers`.
         * @param memoryLimit bytes of memory for caches and memtables, or without a [dataDir] for all keys and
         * values. `null`: 512 MiB, or a quarter of the cgroup's memory limit if that is less.
         * @param logBudget bytes that the log of all replicas may take. `null`: 1 GiB.
         * @param diskReserve bytes of disk reserved for flushes and compaction when it is full. `null`: 256 MiB.
         * @param snapshotRate the rate limit for outgoing snapshots, in bytes per second. `null`: 16 MiB.
         * @param compactionRate the rate limit for background writes, in bytes per second. `null`: 256 MiB.
         * @param heartbeatInterval the interval between Raft heartbeats, 10 ms to a third of [electionTimeout]; keep it
         * above the round trip between nodes. `null`: a quarter of [electionTimeout].
         * @param electionTimeout how long followers wait for a silent leader before they may elect another, 100 ms to
         * 10 s. `null`: 1 s.
         * @param settings any node option by its name in the config file, as in `"memory_limit" to "64MiB"`. Durations
         * are in seconds. Overrides the other parameters.
         * @param scrubRate the rate limit of the background check of stored data, in bytes per second; 0 disables it.
         * `null`: 4 MiB.
         * @param scrubInterval the time between two background checks of stored data. `null`: a day.
         * @param rebuild if [dataDir] is corrupt, set its files aside and rejoin under a new id. Needs [join].
         */
        public suspend fun start(
            dataDir: String? = null,
            listen: String = "127.0.0.1:0",
            join: List<String> = emptyList(),
            advertise: String? = null,
            bootstrap: Boolean = false,
            partitions: Int? = null,
            replicationFactor: Int? = null,
            vnodes: Int? = null,
            zone: String? = null,
            weight: Double = 1.0,
            startTimeout: Duration? = null,
            memoryLimit: Long? = null,
            logBudget: Long? = null,
            diskReserve: Long? = null,
            snapshotRate: Long? = null,
            compactionRate: Long? = null,
            heartbeatInterval: Duration? = null,
            electionTimeout: Duration? = null,
            bootstrapExpect: Int? = null,
            featureLevel: Int? = null,
            settings: Map<String, String> = emptyMap(),
            scrubRate: Long? = null,
            scrubInterval: Duration? = null,
            rebuild: Boolean = false,
        ): Node {
            val options = NodeOptions(
                dataDir = dataDir,
                listen = listen,
                join = join,
                advertise = advertise,
                bootstrap = bootstrap,
                partitions = partitions?.toLong(),
                replicationFactor = replicationFactor?.toLong(),
                vnodes = vnodes?.toLong(),
                zone = zone,
                weight = weight,
                startTimeoutMs = startTimeout?.milliseconds(),
                memoryLimit = memoryLimit,
                logBudget = logBudget,
                diskReserve = diskReserve,
                snapshotRate = snapshotRate,
                compactionRate = compactionRate,
                heartbeatIntervalMs = heartbeatInterval?.milliseconds(),
                electionTimeoutMs = electionTimeout?.milliseconds(),
                bootstrapExpect = bootstrapExpect?.toLong(),
                featureLevel = featureLevel?.toLong(),
                scrubRate = scrubRate,
                scrubIntervalMs = scrubInterval?.milliseconds(),
                rebuild = rebuild,
                settings = settings,
            )
            return Running.add { Node(acquired { NodeHandle.start(options, it) }) }
        }
    }
}
