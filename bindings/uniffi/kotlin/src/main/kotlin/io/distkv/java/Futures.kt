// Runs suspending calls as CompletableFutures.
package io.distkv.java

import io.distkv.CallFailureHandler
import io.distkv.Handoff
import io.distkv.Threads
import io.distkv.ffi.JobOutcome
import io.distkv.ffi.LogLevel
import io.distkv.log
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import java.util.concurrent.CompletableFuture
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.coroutines.CoroutineContext

internal val callbackDispatcher = Threads.callbacks.asCoroutineDispatcher()

/** Starts [call] on this thread. The future owns it: cancelling or otherwise completing the future cancels the call. */
internal fun <T> future(call: suspend () -> T): CompletableFuture<T> = CompletableFuture<T>().completeFrom(call = call)

/** Like [future], but closes a result that arrives after the future was cancelled. */
internal fun <T : AutoCloseable?> acquiring(call: suspend () -> T): CompletableFuture<T> =
    CompletableFuture<T>().completeFrom(::closeUnclaimed, call)

/** Closes [resource] on another thread, even if the future is cancelled. */
internal fun closing(resource: AutoCloseable): CompletableFuture<Void?> = future {
    withContext(NonCancellable + callbackDispatcher) { resource.close() }
    null
}

internal fun <T> CompletableFuture<T>.completeFrom(onUnclaimed: (T) -> Unit = {}, call: suspend () -> T): CompletableFuture<T> {
    val completion = Completion(this, onUnclaimed)
    val job = CoroutineScope(Threads.dispatcher + completion).launch(start = CoroutineStart.UNDISPATCHED) {
        try {
            completion.register()
            completion.succeed(call())
        } catch (error: Throwable) {
            completion.handleException(coroutineContext, error)
        }
    }
    whenComplete { _, _ -> if (job.isActive) job.cancel(null) }
    return this
}

/** Records the outcome of a call without allocating, and completes its future on a callback thread. */
private class Completion<T>(private val future: CompletableFuture<T>, private val onUnclaimed: (T) -> Unit) :
    Handoff(),
    CallFailureHandler {
    private val ended = AtomicBoolean()
    private val delivered = AtomicBoolean()
    private var result: T? = null
    private var failure: Throwable? = null

    fun succeed(result: T) = end(result, null)

    override fun handleException(context: CoroutineContext, exception: Throwable) = end(null, exception)

    private fun end(result: T?, failure: Throwable?) {
        if (ended.getAndSet(true)) return
        this.result = result
        this.failure = failure
        submitted.set(false)
        submit()
    }

    override fun dispatch() = Threads.callbacks.execute(this)

    @Suppress("UNCHECKED_CAST")
    override fun run() {
        if (delivered.getAndSet(true)) return
        try {
            if (failure != null) {
                future.completeExceptionally(failure)
            } else if (!future.complete(result as T)) {
                onUnclaimed(result as T)
            }
        } finally {
            if (future.isDone) {
                unregister()
            } else {
                delivered.set(false)
                submitted.set(false)
            }
        }
    }
}

private fun closeUnclaimed(resource: AutoCloseable?) {
    runCatching {
        // The application has not received the job, so the attempt must not count.
        if (resource is DistkvJob) uninterruptibly { resource.job.endBlock(JobOutcome.Released) } else resource?.close()
    }.onFailure {
        log("distkv", LogLevel.WARNING, "cannot close the result of a cancelled call", it)
    }
}
