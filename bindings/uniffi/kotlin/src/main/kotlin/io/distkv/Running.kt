package io.distkv

import java.util.WeakHashMap
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.CountDownLatch

/**
 * The open nodes, clients and workers. The shutdown hook and the library's threads exist only while there are some, because
 * they would outlive an application that a server undeploys.
 */
internal object Running {
    /** The value is whether it may run a node. */
    private val handles = WeakHashMap<AutoCloseable, Boolean>()
    private val workers: MutableSet<QueueWorker> = ConcurrentHashMap.newKeySet()
    private var calls = 0
    private var hook: ShutdownHook? = null

    /** Also true before this object's hook has started. */
    fun isShuttingDown(): Boolean =
        runCatching { Runtime.getRuntime().removeShutdownHook(Thread.currentThread()) }.exceptionOrNull() is IllegalStateException

    /** Keeps a worker until it has stopped. */
    fun addWorker(worker: QueueWorker) {
        workers.add(worker)
        worker.stopped.invokeOnCompletion { workers.remove(worker) }
        if (isShuttingDown()) worker.stop()
    }

    /** Opens a node or client, and counts it until [remove]. */
    suspend fun <T : AutoCloseable> add(hasNode: (T) -> Boolean = { true }, opening: suspend () -> T): T =
        during { opening().also { synchronized(this) { handles[it] = hasNode(it) } } }

    fun remove(closed: AutoCloseable) = release { handles.remove(closed) }

    /** Makes a call that needs logs and the hook, although nothing is open yet. */
    suspend fun <T> during(call: suspend () -> T): T {
        try {
            synchronized(this) {
                calls++
                if (hook == null) hook = ShutdownHook({ nodes().isNotEmpty() }, ::closeAll).apply { install() }
                Threads.keepIdle(true)
            }
            LogForwarder.start()
            return call()
        } finally {
            release { calls-- }
        }
    }

    private fun release(change: () -> Unit) {
        val forwarder = synchronized(this) {
            change()
            if (calls > 0 || handles.isNotEmpty()) return
            hook?.uninstall()
            hook = null
            Threads.keepIdle(false)
            LogForwarder.stop()
        }
        LogForwarder.await(forwarder)
    }

    private fun nodes(): List<AutoCloseable> = synchronized(this) { handles.filterValues { it }.keys.toList() }

    /** Nodes drain first, because a job or a request may last until SIGKILL. They close last, because those need them. */
    private fun closeAll(hook: ShutdownHook) {
        // Log handlers are being closed. Without a subscriber, the core writes warnings of data at risk to stderr.
        val forwarder = LogForwarder.stop()
        runCatching { io.distkv.ffi.cancelEphemeralStarts() }
        workers.forEach { it.stop() }
        // The core warns of a drain that fails.
        runCatching { io.distkv.ffi.drainForStop() }
        for (worker in workers) {
            CountDownLatch(1).apply { worker.stopped.invokeOnCompletion { countDown() } }.await()
        }
        runCatching { hook.awaitOthers() }
        // An application that needs the result closes the node itself.
        for (node in nodes()) {
            runCatching { node.close() }.onFailure {
                System.err.println("distkv: the node did not close cleanly: ${it.message}")
            }
        }
        LogForwarder.await(forwarder)
    }
}
