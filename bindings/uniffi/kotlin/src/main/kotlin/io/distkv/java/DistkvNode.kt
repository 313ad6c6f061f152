package io.distkv.java

import io.distkv.BackupInfo
import io.distkv.Node
import io.distkv.Status
import java.nio.file.Path
import java.util.concurrent.CompletableFuture

/** The Java form of [Node]: a cluster member in this process. It is thread-safe, and JVM shutdown closes it. */
public class DistkvNode internal constructor(private val node: Node) : AutoCloseable {
    /** The node's id, 16 hexadecimal digits. */
    public val id: String get() = node.id

    /** The cluster's id, 32 hexadecimal digits. */
    public val cluster: String get() = node.cluster

    /** The `HOST:PORT` that others connect to. */
    public val address: String get() = node.address

    /** The address of metrics and probes; `null` without the setting `http_listen`. */
    public val httpAddress: String? get() = node.httpAddress

    /** Returns a client that calls this node directly. Closing it leaves the node running. */
    public fun client(): DistkvClient = DistkvClient(node.client())

    /** Stops the node. It is idempotent and ignores interrupts. */
    override fun close(): Unit = node.close()

    /** [close] as a future. */
    public fun closeAsync(): CompletableFuture<Void?> = closing(this)

    override fun toString(): String = node.toString()

    // BEGIN GENERATED: java_node

    /** Returns the node's view of itself and its cluster. */
    public fun status(): Status = blocking {
        node.status()
    }

    /** [status] as a future. */
    public fun statusAsync(): CompletableFuture<Status> = future {
        node.status()
    }

    /** Returns the node's metrics in the Prometheus text format. */
    public fun metrics(): String = blocking {
        node.metrics()
    }

    /** [metrics] as a future. */
    public fun metricsAsync(): CompletableFuture<String> = future {
        node.metrics()
    }

    /** Moves the replicas and the vote of an ephemeral node to other members, as [DistkvClient.drain] does. */
    public fun drain(): Unit = blocking {
        node.drain()
    }

    /** [drain] as a future. */
    public fun drainAsync(): CompletableFuture<Void?> = future {
        node.drain()
        null
    }

    /** Moves the node's replicas to others and leaves the cluster. Cancelling ends only the wait. */
    public fun leave(): Unit = blocking {
        node.leave()
    }

    /** [leave] as a future. */
    public fun leaveAsync(): CompletableFuture<Void?> = future {
        node.leave()
        null
    }

    /** Waits until the node is no longer a member of the cluster. */
    public fun awaitDeparture(): Unit = blocking {
        node.awaitDeparture()
    }

    /** [awaitDeparture] as a future. */
    public fun awaitDepartureAsync(): CompletableFuture<Void?> = future {
        node.awaitDeparture()
        null
    }
    // END GENERATED

    public companion object {
        // BEGIN GENERATED: java_node_statics

        /** Starts a node and waits until it can serve. Without `dataDir`, its data is in memory. */
        @JvmStatic
        @JvmOverloads
        public fun start(options: NodeOptions = NodeOptions()): DistkvNode = blocking {
            Node.start(
                dataDir = options.values.dataDir?.toString(),
                listen = options.values.listen,
                join = options.values.join,
                advertise = options.values.advertise,
                bootstrapExpect = options.values.bootstrapExpect,
                zone = options.values.zone,
                memoryLimit = options.values.memoryLimit,
                partitions = options.values.partitions,
                replicationFactor = options.values.replicationFactor,
                settings = options.values.settings,
            ).let(::DistkvNode)
        }

        /** [start] as a future. */
        @JvmStatic
        @JvmOverloads
        public fun startAsync(options: NodeOptions = NodeOptions()): CompletableFuture<DistkvNode> = acquiring {
            Node.start(
                dataDir = options.values.dataDir?.toString(),
                listen = options.values.listen,
                join = options.values.join,
                advertise = options.values.advertise,
                bootstrapExpect = options.values.bootstrapExpect,
                zone = options.values.zone,
                memoryLimit = options.values.memoryLimit,
                partitions = options.values.partitions,
                replicationFactor = options.values.replicationFactor,
                settings = options.values.settings,
            ).let(::DistkvNode)
        }

        /** Restores a backup into the data directory of a new cluster's first node. */
        @JvmStatic
        @JvmOverloads
        public fun restore(path: Path, dataDir: Path, options: RestoreOptions = RestoreOptions()): BackupInfo = blocking {
            io.distkv.restore(
                path = path.toString(),
                dataDir = dataDir.toString(),
                partitions = options.values.partitions,
                replicationFactor = options.values.replicationFactor,
                revisionFloor = options.values.revisionFloor,
                keepTokens = options.values.keepTokens,
            )
        }

        /** [restore] as a future. */
        @JvmStatic
        @JvmOverloads
        public fun restoreAsync(
            path: Path,
            dataDir: Path,
            options: RestoreOptions = RestoreOptions(),
        ): CompletableFuture<BackupInfo> = future {
            io.distkv.restore(
                path = path.toString(),
                dataDir = dataDir.toString(),
                partitions = options.values.partitions,
                replicationFactor = options.values.replicationFactor,
                revisionFloor = options.values.revisionFloor,
                keepTokens = options.values.keepTokens,
            )
        }

        /** Checks a backup file, and returns its summary. */
        @JvmStatic
        public fun verifyBackup(path: Path): BackupInfo = blocking {
            io.distkv.verifyBackup(path = path.toString())
        }

        /** [verifyBackup] as a future. */
        @JvmStatic
        public fun verifyBackupAsync(path: Path): CompletableFuture<BackupInfo> = future {
            io.distkv.verifyBackup(path = path.toString())
        }
        // END GENERATED
    }
}
