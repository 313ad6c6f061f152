package io.distkv

import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicBoolean
import java.util.concurrent.atomic.AtomicLong
import java.util.concurrent.locks.LockSupport

/**
 * A task that passes the progress of a call to another thread. That fails while the JVM has no memory or cannot start a thread,
 * so a daemon thread calls [submit] every second, from [register] until [unregister].
 */
internal abstract class Handoff : Runnable {
    /** Even, so that the lowest bit is free for other data. */
    protected val id = ids.addAndGet(2)

    /** Boxed in advance, so that [unregister] allocates nothing. */
    private val key: Any = id

    /** While this is set, [submit] does nothing, so a busy executor's queue does not grow. */
    protected val submitted = AtomicBoolean(true)

    /** Gives this task to its executor. It may run even if this throws, so [run] must tolerate a second call. */
    protected abstract fun dispatch()

    fun submit() {
        if (!submitted.compareAndSet(false, true)) return
        try {
            dispatch()
        } catch (_: Throwable) {
            submitted.set(false)
        }
    }

    fun register() {
        try {
            registered[key] = this
            if (thread == null) startThread()
        } catch (error: Throwable) {
            unregister()
            throw error
        }
    }

    fun unregister() {
        registered.remove(key)
    }

    companion object {
        private val INTERVAL_NS = TimeUnit.SECONDS.toNanos(1)
        private val ids = AtomicLong()

        /** At most two per call in flight. */
        private val registered = ConcurrentHashMap<Any, Handoff>()

        @Volatile
        private var thread: Thread? = null

        @Volatile
        private var keepIdle = false

        fun find(id: Long): Handoff? = registered[id]

        /** Sets whether the thread stays while nothing is registered. */
        fun keepIdle(keep: Boolean) {
            keepIdle = keep
            if (!keep) LockSupport.unpark(thread)
        }

        @Synchronized
        private fun startThread() {
            if (thread == null) thread = Threads.create("distkv-retry", ::retry).apply { start() }
        }

        private fun retry() {
            while (true) {
                try {
                    JnaCleaner.restartIfDead()
                } catch (_: Throwable) {
                    // It continues in the next round, and must not delay the calls.
                }
                try {
                    // An interrupt status would end every wait at once.
                    Thread.interrupted()
                    LockSupport.parkNanos(INTERVAL_NS)
                    if (!keepIdle && stopIfIdle()) return
                    registered.values.forEach { it.submit() }
                } catch (_: Throwable) {
                    // The heap is still full.
                }
            }
        }

        /** Clears [thread] first, so that a concurrent [register] is either seen here or starts another thread. */
        @Synchronized
        private fun stopIfIdle(): Boolean {
            thread = null
            if (!registered.isEmpty()) thread = Thread.currentThread()
            return thread == null
        }
    }
}
