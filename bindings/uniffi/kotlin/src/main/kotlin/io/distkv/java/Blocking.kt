// Runs suspending calls as blocking ones.
package io.distkv.java

import io.distkv.CallFailureHandler
import io.distkv.DistkvException
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import java.lang.reflect.Method
import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.locks.LockSupport
import kotlin.coroutines.Continuation
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.startCoroutine
import kotlin.time.Duration

/** Runs [call] on this thread. An interrupt cancels it and stays set. If the call succeeds anyway, its result is returned. */
internal fun <T> blocking(call: suspend () -> T): T {
    failIfInterrupted()
    return CallerThread().runToEnd(Job(), call)
}

/** Like [blocking], but cancels the call and returns `null` after [maxWait]. The coroutine timer could die on a full heap. */
internal fun <T> blockingOrNull(maxWait: Duration, call: suspend () -> T): T? {
    failIfInterrupted()
    return try {
        CallerThread(maxWait.inWholeNanoseconds.coerceAtLeast(0)).runToEnd(Job(), call)
    } catch (_: CancellationException) {
        null
    }
}

/** Like [blocking], but ignores an interrupt. For calls that release a resource. */
internal fun <T> uninterruptibly(call: suspend () -> T): T = CallerThread().runToEnd(NonCancellable, call)

internal fun failIfInterrupted() {
    if (Thread.currentThread().isInterrupted) throw interruption()
}

private fun interruption(): Throwable =
    DistkvException.Cancelled("the call was cancelled because its thread was interrupted").initCause(InterruptedException())

/** `Thread.isVirtual`, which Java 17 lacks. */
private val isVirtual: Method? = runCatching { Thread::class.java.getMethod("isVirtual") }.getOrNull()

/** The event loop of one blocking call. `runBlocking` would discard a result, such as a lock, that races with an interrupt. */
internal class CallerThread(private var maxWaitNs: Long? = null) : CoroutineDispatcher() {
    private val thread = Thread.currentThread()

    /** A virtual thread that waits in native code would keep its carrier from running others. */
    val mayBlock: Boolean get() = isVirtual?.invoke(thread) != true

    /** Holds at most one task per coroutine of the call. A blocking queue may fail to wake the thread if the heap is full. */
    private val tasks = ConcurrentLinkedQueue<Runnable>()

    @Volatile
    private var failure: Throwable? = null

    private val onFailure = object : CallFailureHandler {
        override fun handleException(context: CoroutineContext, exception: Throwable) {
            failure = exception
            LockSupport.unpark(thread)
        }
    }

    override fun dispatch(context: CoroutineContext, block: Runnable) {
        tasks.add(block)
        if (Thread.currentThread() !== thread) LockSupport.unpark(thread)
    }

    fun <T> runToEnd(job: Job, call: suspend () -> T): T {
        val start = System.nanoTime()
        var outcome: Result<T>? = null
        var interrupted = false
        call.startCoroutine(Continuation(this + job + onFailure) { outcome = it })
        try {
            while (true) {
                if (Thread.interrupted()) {
                    interrupted = true
                    job.cancel(null)
                }
                tasks.poll()?.run() ?: park(job, start)
                failure?.let { throw it }
                val result = outcome ?: continue
                return result.getOrElse { throw if (interrupted && it is CancellationException) interruption() else it }
            }
        } finally {
            if (interrupted) thread.interrupt()
        }
    }

    private fun park(job: Job, start: Long) {
        val left = (maxWaitNs ?: return LockSupport.park(this)) - (System.nanoTime() - start)
        if (left > 0) return LockSupport.parkNanos(this, left)
        maxWaitNs = null
        job.cancel(null)
    }
}
