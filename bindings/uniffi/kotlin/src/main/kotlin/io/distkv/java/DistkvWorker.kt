package io.distkv.java

import io.distkv.ClaimedJob
import io.distkv.Client
import io.distkv.QueueWorker
import io.distkv.Threads
import io.distkv.logQueueError
import io.distkv.utf8
import io.distkv.workerSettings
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.runInterruptible
import java.util.concurrent.CompletableFuture
import java.util.concurrent.Executors
import kotlin.concurrent.thread

/**
 * A running worker from `startWorker`. It is thread-safe, and keeps the JVM alive until it has stopped.
 *
 * When the JVM shuts down, distkv closes each worker before any node. A shutdown hook or a container may close it too, at any time.
 */
public class DistkvWorker internal constructor(
    client: Client,
    queues: List<ByteArray>,
    private val handler: DistkvJobHandler,
    options: WorkerOptions,
) : AutoCloseable {
    private val classLoader: ClassLoader? = Thread.currentThread().contextClassLoader
    private val inHandler = ThreadLocal<Boolean>()

    /** The concurrency limits their number. They are daemons, so that a handler that hangs does not prevent an exit. */
    private val threads = Executors.newCachedThreadPool {
        Threads.create("distkv-handler", it).apply { contextClassLoader = classLoader }
    }

    private val worker = QueueWorker(
        client,
        queues,
        with(options.values) { workerSettings(concurrency, ttl, maxAttempts, backoff, maxBackoff, timeLimit, stopTimeout) },
        threads.asCoroutineDispatcher(),
    ) { runHandler(it) }

    init {
        val owner = thread(start = false, name = "distkv-worker") {
            runCatching { uninterruptibly { worker.stopped.await() } }.onFailure { logQueueError("the worker has stopped", it) }
            threads.shutdown()
        }
        owner.isDaemon = false
        owner.start()
    }

    /** Whether it has stopped, on request or because of an error. */
    public val isStopped: Boolean get() = worker.stopped.isCompleted

    /** Stops claiming, and does not block. After `stopTimeout`, running handlers are interrupted and their jobs released. */
    public fun stop(): Unit = worker.stop()

    /** Like [stop], without the `stopTimeout`. */
    public fun stopNow(): Unit = worker.stopNow()

    /** Waits until it has stopped, and throws the error that has stopped it, if any. An interrupt ends only the wait. */
    public fun awaitStop(): Unit = blocking { worker.stopped.await() }

    /** [awaitStop] as a future. */
    public fun awaitStopAsync(): CompletableFuture<Void?> = future {
        worker.stopped.await()
        null
    }

    /**
     * Calls [stop] and waits, for at most 6 s more than `stopTimeout`. In one of its own handlers it does not wait. It is
     * idempotent, ignores interrupts and throws nothing.
     */
    override fun close() {
        stop()
        if (inHandler.get() != true) uninterruptibly { worker.stopped.join() }
    }

    @JvmSynthetic
    internal suspend fun awaitOrStop(): Unit = worker.awaitOrStop()

    private suspend fun runHandler(claimed: ClaimedJob) {
        val job = DistkvJob(claimed)
        try {
            runInterruptible {
                inHandler.set(true)
                handler.handle(job)
            }
        } finally {
            job.joinPendingCalls()
        }
    }
}

internal fun Client.startWorker(handlers: Map<String, DistkvJobHandler?>, options: WorkerOptions): DistkvWorker {
    val byQueue = handlers.mapValues { it.value ?: throw NullPointerException("the handler of queue `${it.key}` is null") }
    return DistkvWorker(this, byQueue.keys.map { it.utf8() }, { byQueue.getValue(it.queue.decodeToString()).handle(it) }, options)
}
