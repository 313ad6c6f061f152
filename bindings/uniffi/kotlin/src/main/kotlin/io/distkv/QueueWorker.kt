package io.distkv

import io.distkv.ffi.JobHandle
import io.distkv.ffi.JobOutcome
import io.distkv.ffi.LogLevel
import io.distkv.ffi.WorkerSettings
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Deferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.async
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.isActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import kotlin.coroutines.ContinuationInterceptor
import kotlin.coroutines.CoroutineContext
import kotlin.time.Duration

/** How long a stopped worker waits for the cleanup of cancelled handlers. */
private const val CLEANUP_MS = 1000L

/** Starts a native worker, and runs its handlers in [context]. */
internal class QueueWorker(
    private val client: Client,
    queues: List<ByteArray>,
    settings: WorkerSettings,
    private val context: CoroutineContext,
    private val handler: suspend CoroutineScope.(ClaimedJob) -> Unit,
) {
    private val handle = native { client.handle.worker(queues, settings, callerLogsErrors = true) }

    /** Not a child of the caller, which a handler that ignores cancellation would block forever. */
    private val handlers = SupervisorJob()

    /** Completes when the worker has stopped. Handlers never run on its dispatcher, so they cannot block it. */
    val stopped: Deferred<Unit> = CoroutineScope(Threads.dispatcher).async { serve() }

    init {
        Running.addWorker(this)
    }

    fun stop(): Unit = handle.stop()

    fun stopNow(): Unit = handle.stopNow()

    /** Waits until it has stopped. Cancellation stops it, and still waits for the release of its jobs. */
    suspend fun awaitOrStop() {
        try {
            stopped.await()
        } finally {
            stopNow()
            withContext(NonCancellable) { stopped.join() }
        }
    }

    private suspend fun serve() {
        try {
            coroutineScope {
                launch {
                    while (true) {
                        val job = nextJob() ?: break
                        val running = start(ClaimedJob(job, client))
                        launch { if (handle.interrupted(job)) running.cancel(null) }
                    }
                }
                native { handle.stopped() }
            }
        } finally {
            stopNow()
            withTimeoutOrNull(CLEANUP_MS) { handlers.cancelAndJoin() }
        }
    }

    private suspend fun nextJob(): JobHandle? = try {
        native { handle.nextJob() }
    } catch (_: DistkvException) {
        // The client is closed, which `stopped` reports.
        null
    }

    private fun start(job: ClaimedJob): Job {
        var outcome: JobOutcome = JobOutcome.Released
        val running = CoroutineScope(context + handlers).launch {
            // With a scope of its own, a handler that cancels itself has failed.
            val error = runCatching { coroutineScope { handler(job) } }.exceptionOrNull()
            // Other shutdown hooks may have closed what the handler needs.
            if (isActive && (error == null || !Running.isShuttingDown())) {
                outcome = if (error == null) JobOutcome.Done else failedWith(error)
                if (error != null) {
                    val subject = "queue `${job.queue.decodeToString()}`: job ${job.id}, attempt ${job.attempts}"
                    logQueueError("$subject: failed", error)
                }
            }
        }
        running.invokeOnCompletion { handle.finish(job.handle, outcome) }
        return running
    }
}

/** Logs with the stack trace. */
internal fun logQueueError(message: String, error: Throwable) = log("distkv.queue", LogLevel.WARNING, message, error)

internal suspend fun Client.runWorker(
    queues: List<ByteArray>,
    settings: WorkerSettings,
    stop: Job?,
    handler: suspend CoroutineScope.(ClaimedJob) -> Unit,
) {
    var context = currentCoroutineContext()
    context.ensureActive()
    if (stop?.isCompleted == true) return
    // An unconfined handler would run on the thread that has to cancel it.
    if (context[ContinuationInterceptor] == Dispatchers.Unconfined) context += Dispatchers.Default
    val worker = QueueWorker(this, queues, settings, context, handler)
    val registration = stop?.invokeOnCompletion { worker.stop() }
    try {
        worker.awaitOrStop()
    } finally {
        registration?.dispose()
    }
}

internal fun workerSettings(
    concurrency: Int?,
    ttl: Duration?,
    maxAttempts: Int?,
    backoff: Duration?,
    maxBackoff: Duration?,
    timeLimit: Duration?,
    stopTimeout: Duration?,
): WorkerSettings = WorkerSettings(
    concurrency?.toLong(),
    ttl?.milliseconds(),
    maxAttempts?.toLong(),
    backoff?.milliseconds(),
    maxBackoff?.milliseconds(),
    timeLimit?.milliseconds(),
    stopTimeout?.milliseconds(),
)
