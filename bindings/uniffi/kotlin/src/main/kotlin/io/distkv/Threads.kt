package io.distkv

import kotlinx.coroutines.asCoroutineDispatcher
import java.util.concurrent.BlockingQueue
import java.util.concurrent.Executor
import java.util.concurrent.LinkedTransferQueue
import java.util.concurrent.Semaphore
import java.util.concurrent.SynchronousQueue
import java.util.concurrent.ThreadPoolExecutor
import java.util.concurrent.TimeUnit

/** The library's thread pools. Unlike those of `Dispatchers`, their threads all end. */
internal object Threads {
    private const val IDLE_MS = 60_000L

    /** Callback threads that stay while anything is open, so that futures complete when the JVM cannot start a thread. */
    private const val RESERVED = 2
    private val cores = maxOf(2, Runtime.getRuntime().availableProcessors())

    /**
     * Runs the application's functions and completes futures. It has no queue and no fixed size, so a function that blocks delays
     * no other call. A call uses one thread at a time.
     */
    val callbacks = pool("distkv-callback", RESERVED, Int.MAX_VALUE, SynchronousQueue())

    /** Its queue holds at most one task per call in flight. */
    private val calls = pool("distkv-call", cores, cores, TaskQueue())

    /** For the library's own coroutines. */
    val dispatcher = Executor { task ->
        try {
            calls.execute(task)
        } catch (_: OutOfMemoryError) {
            callbacks.execute(task)
        }
    }.asCoroutineDispatcher()

    fun keepIdle(keep: Boolean) {
        for (pool in listOf(callbacks, calls)) pool.setKeepAliveTime(if (keep) IDLE_MS else 1, TimeUnit.MILLISECONDS)
        callbacks.allowCoreThreadTimeOut(!keep)
        if (keep) runCatching { callbacks.prestartAllCoreThreads() }
        Handoff.keepIdle(keep)
    }

    /** A daemon thread that does not keep the inheritable thread locals of whichever request starts it. */
    fun create(name: String, task: Runnable): Thread {
        val thread = try {
            Java9Threads.create(name, task)
        } catch (_: LinkageError) {
            Thread(task, name)
        }
        thread.isDaemon = true
        return thread
    }

    private fun pool(name: String, core: Int, most: Int, queue: BlockingQueue<Runnable>) =
        ThreadPoolExecutor(core, most, 1, TimeUnit.MILLISECONDS, queue) { task: Runnable -> create(name, task) }
            .apply { allowCoreThreadTimeOut(true) }
}

/**
 * The queue of a pool whose threads all time out. A queue with locks may wake no thread if the heap is full, and the timed `poll`
 * of JDK 17's `LinkedTransferQueue` can spin for ever. So threads wait on a semaphore, which allocates nothing to wake one.
 */
internal class TaskQueue : LinkedTransferQueue<Runnable>() {
    private val available = Semaphore(0)

    override fun offer(task: Runnable): Boolean = super.offer(task).also { available.release() }

    override fun poll(timeout: Long, unit: TimeUnit): Runnable? = if (available.tryAcquire(timeout, unit)) poll() else null
}

@OptionalJdkApi
private object Java9Threads {
    fun create(name: String, task: Runnable) = Thread(null, task, name, 0, false)
}
