// Runs suspending calls as blocking ones.
package io.distkv.java

import io.distkv.DistkvException
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import java.util.concurrent.LinkedBlockingQueue
import kotlin.coroutines.Continuation
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.startCoroutine

/** Runs [call] on this thread. An interrupt cancels it and stays set. If the call succeeds anyway, its result is returned. */
internal fun <T> blocking(call: suspend () -> T): T {
    failIfInterrupted()
    return CallerThread().runToEnd(Job(), call)
}

/** Like [blocking], but ignores an interrupt. For calls that release a resource. */
internal fun <T> uninterruptibly(call: suspend () -> T): T = CallerThread().runToEnd(NonCancellable, call)

internal fun failIfInterrupted() {
    if (Thread.currentThread().isInterrupted) throw interruption()
}

private fun interruption(): Throwable =
    DistkvException.Cancelled("the call was cancelled because its thread was interrupted").initCause(InterruptedException())

/** The event loop of one blocking call. `runBlocking` would discard a result, such as a lock, that races with an interrupt. */
internal class CallerThread : CoroutineDispatcher() {
    /** Holds at most one task per coroutine of the call. */
    private val tasks = LinkedBlockingQueue<Runnable>()

    override fun dispatch(context: CoroutineContext, block: Runnable) {
        tasks.add(block)
    }

    fun <T> runToEnd(job: Job, call: suspend () -> T): T {
        var outcome: Result<T>? = null
        var interrupted = false
        call.startCoroutine(Continuation(this + job) { outcome = it })
        while (true) {
            try {
                tasks.take().run()
            } catch (_: InterruptedException) {
                interrupted = true
                job.cancel(null)
            }
            val result = outcome ?: continue
            if (interrupted) Thread.currentThread().interrupt()
            return result.getOrElse { throw if (interrupted && it is CancellationException) interruption() else it }
        }
    }
}
