package io.distkv

import kotlinx.coroutines.runBlocking
import java.util.Collections
import java.util.WeakHashMap
import java.util.concurrent.ConcurrentHashMap

/**
 * What has a node in this process. When the JVM shuts down, at the end of `main` or for a signal, it is closed in order:
 * others lead at once, and no thread of a node runs on while the process is taken apart around it.
 *
 * Workers are stopped first, because they need their nodes. The application's hooks cannot do that: hooks run concurrently.
 */
internal object Running {
    private val all: MutableSet<AutoCloseable> =
        Collections.synchronizedSet(Collections.newSetFromMap(WeakHashMap()))
    private val workers: MutableSet<QueueWorker> = ConcurrentHashMap.newKeySet()

    init {
        try {
            Runtime.getRuntime().addShutdownHook(Thread(::closeAll, "distkv-shutdown"))
        } catch (_: IllegalStateException) {
            // The first use is in a hook of the application, such as one that closes a client.
        }
    }

    /** Also true before this object's hook has started. */
    fun isShuttingDown(): Boolean =
        runCatching { Runtime.getRuntime().removeShutdownHook(Thread.currentThread()) }.exceptionOrNull() is IllegalStateException

    /** Keeps a worker until it has stopped. */
    fun addWorker(worker: QueueWorker) {
        workers.add(worker)
        worker.stopped.invokeOnCompletion { workers.remove(worker) }
        if (isShuttingDown()) worker.stop()
    }

    /** Initializes this object. Called before a start, because an ephemeral node may need a drain before that returns. */
    fun installHook() = Unit

    fun add(node: AutoCloseable) {
        all.add(node)
    }

    fun remove(node: AutoCloseable) {
        all.remove(node)
    }

    private fun closeAll() {
        runCatching { io.distkv.ffi.cancelEphemeralStarts() }
        workers.forEach { it.stop() }
        runCatching { runBlocking { for (worker in workers) worker.stopped.join() } }
        val left = synchronized(all) { all.toList() }
        for (node in left) {
            // Whoever cares how closing went has closed before.
            runCatching { node.close() }
        }
    }
}
