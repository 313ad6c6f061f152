// Runs suspending calls as CompletableFutures.
package io.distkv.java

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
    val job = CoroutineScope(Threads.dispatcher).launch(start = CoroutineStart.UNDISPATCHED) {
        val outcome = runCatching { call() }
        Threads.callbacks.execute {
            outcome.onSuccess { if (!complete(it)) onUnclaimed(it) }.onFailure { completeExceptionally(it) }
        }
    }
    whenComplete { _, _ -> if (job.isActive) job.cancel(null) }
    return this
}

private fun closeUnclaimed(resource: AutoCloseable?) {
    runCatching {
        // The application has not received the job, so the attempt must not count.
        if (resource is DistkvJob) uninterruptibly { resource.job.endBlock(JobOutcome.Released) } else resource?.close()
    }.onFailure {
        log("distkv", LogLevel.WARNING, "cannot close the result of a cancelled call", it)
    }
}
