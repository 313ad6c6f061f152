// Runs suspending calls as CompletableFutures.
package io.distkv.java

import io.distkv.ffi.JobOutcome
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import java.util.concurrent.CompletableFuture
import java.util.concurrent.Executors

/**
 * Runs the application's functions and completes futures. It has no queue and no fixed size, so a function that blocks delays no
 * other call. A call uses one thread at a time, and idle threads exit after a minute.
 */
private val callbackThreads =
    Executors.newCachedThreadPool { Thread(null, it, "distkv-callback", 0, false).apply { isDaemon = true } }

internal val callbackDispatcher = callbackThreads.asCoroutineDispatcher()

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
    val job = CoroutineScope(Dispatchers.Default).launch(start = CoroutineStart.UNDISPATCHED) {
        val outcome = runCatching { call() }
        callbackThreads.execute {
            outcome.onSuccess { if (!complete(it)) onUnclaimed(it) }.onFailure { completeExceptionally(it) }
        }
    }
    whenComplete { _, _ -> if (job.isActive) job.cancel() }
    return this
}

private fun closeUnclaimed(resource: AutoCloseable?) {
    runCatching {
        // The application has not received the job, so the attempt must not count.
        if (resource is DistkvJob) uninterruptibly { resource.job.endBlock(JobOutcome.Released) } else resource?.close()
    }.onFailure {
        System.getLogger("distkv").log(System.Logger.Level.WARNING, "cannot close the result of a cancelled call", it)
    }
}
