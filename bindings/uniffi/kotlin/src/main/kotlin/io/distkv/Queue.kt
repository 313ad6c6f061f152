package io.distkv

import io.distkv.ffi.ClaimSettings
import io.distkv.java.CallerThread
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.currentCoroutineContext
import kotlin.coroutines.ContinuationInterceptor
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

internal val DEFAULT_CLAIM_TTL = 30.seconds
internal val DEFAULT_BACKOFF = 1.seconds
internal const val DEFAULT_MAX_ATTEMPTS = 25

/** A handle to a named job queue. Each job is delivered at least once, to one consumer at a time. */
public class Queue internal constructor(internal val client: Client, internal val name: ByteArray) {
    /** Adds a job that becomes ready after [delay], and returns its id. */
    public suspend fun put(value: ByteArray, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        client.enqueue(name, value, delay, timeout)

    /** The same for text. */
    public suspend fun put(value: String, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        put(value.utf8(), delay, timeout)

    /** Adds up to 5,000 jobs atomically and in order, and returns their ids. */
    public suspend fun putMany(
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> = client.enqueueMany(name, values.toList(), delay, timeout)

    /** The same for text. */
    @JvmName("putManyOfText")
    public suspend fun putMany(
        values: Iterable<String>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> = client.enqueueMany(name, values.map { it.utf8() }, delay, timeout)

    /**
     * Adds a job, unless the queue got one with the same [key] within that job's [window]. Returns the id of either, so the call
     * can be repeated after a timeout.
     */
    public suspend fun putOnce(
        value: ByteArray,
        key: String,
        window: Duration = 10.minutes,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = client.enqueueOnce(name, value, key.utf8(), window, delay, timeout)

    /** The same for text. */
    public suspend fun putOnce(
        value: String,
        key: String,
        window: Duration = 10.minutes,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = putOnce(value.utf8(), key, window, delay, timeout)

    /**
     * Runs [handler] for each job, in a coroutine with the caller's context, until the worker is stopped. A job is acknowledged if
     * the handler returns, and logged and retried if it throws. The worker outlasts outages of the store, and throws only if waiting
     * cannot help, as with [DistkvException.PermissionDenied].
     *
     * Cancelling this call cancels the handlers, and releases their jobs without using an attempt. It waits at most a second for
     * cancelled handlers.
     *
     * @param concurrency how many handlers run at once; 1 by default.
     * @param ttl how long a claim outlives a worker that has crashed; 30 s by default.
     * @param maxAttempts a job that has failed this often goes to the dead-letter list; 25 by default.
     * @param backoff the delay after a job's first failure, which doubles with each attempt; 1 s by default.
     * @param maxBackoff the delay at which the doubling stops; 10 minutes by default.
     * @param timeLimit a handler that takes longer is cancelled, and its attempt fails; 30 minutes by default.
     * @param stopTimeout how long running handlers get after a stop, before their jobs are released; 10 s by default.
     * @param stop the worker stops gracefully when this completes, as it does when the JVM shuts down.
     */
    public suspend fun work(
        concurrency: Int? = null,
        ttl: Duration? = null,
        maxAttempts: Int? = null,
        backoff: Duration? = null,
        maxBackoff: Duration? = null,
        timeLimit: Duration? = null,
        stopTimeout: Duration? = null,
        stop: Job? = null,
        handler: suspend CoroutineScope.(ClaimedJob) -> Unit,
    ) {
        val settings = workerSettings(concurrency, ttl, maxAttempts, backoff, maxBackoff, timeLimit, stopTimeout)
        client.runWorker(listOf(name), settings, stop, handler)
    }

    /**
     * Suspends until it has claimed the first ready job.
     *
     * @param wait return `null` after this time; `null` waits indefinitely.
     * @param ttl how long the claim outlives a consumer that has failed; at least 100 ms.
     * @param maxAttempts a job that was claimed this often and not acknowledged goes to the dead-letter list.
     * @param manualRenewal only [ClaimedJob.renew] renews the claim, so a consumer that hangs loses it.
     * @param backoff the delay after a job's first failure. It doubles with each attempt, and jitter takes off up to half.
     * @param maxBackoff the delay at which the doubling stops; 10 minutes by default.
     */
    public suspend fun claim(
        wait: Duration? = null,
        ttl: Duration = DEFAULT_CLAIM_TTL,
        maxAttempts: Int = DEFAULT_MAX_ATTEMPTS,
        manualRenewal: Boolean = false,
        backoff: Duration = DEFAULT_BACKOFF,
        maxBackoff: Duration? = null,
    ): ClaimedJob? {
        val context = currentCoroutineContext()
        // Each blocking call of Java is a new coroutine.
        val consumer: Any? = if (context[ContinuationInterceptor] is CallerThread) Thread.currentThread() else context[Job]
        val settings = ClaimSettings(
            wait?.milliseconds(),
            ttl.milliseconds(),
            maxAttempts.toLong(),
            manualRenewal,
            backoff.milliseconds(),
            maxBackoff?.milliseconds(),
            System.identityHashCode(consumer).toLong(),
        )
        return acquired { client.handle.claim(name, settings, it) }?.let { ClaimedJob(it, client) }
    }

    /** Counts the jobs, at a cost that does not depend on their number. */
    public suspend fun stats(timeout: Duration? = null): QueueStats = client.queueStats(name, timeout)

    /** The oldest jobs of the dead-letter list. [limit] is at most 1,000. */
    public suspend fun dead(limit: Int = 100, timeout: Duration? = null): List<DeadJob> = client.deadJobs(name, limit, timeout)

    /**
     * Moves a dead job to the end of the queue, and resets its attempt count. Returns whether it was dead.
     */
    public suspend fun requeue(id: String, timeout: Duration? = null): Boolean = client.requeueJob(name, id, timeout)

    /** Requeues all dead jobs, oldest first, and returns their number. It is not atomic. */
    public suspend fun requeueAll(timeout: Duration? = null): Long = client.requeueDeadJobs(name, timeout)

    /** Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed. */
    public suspend fun delete(id: String, timeout: Duration? = null): Boolean = client.deleteJob(name, id, timeout)

    override fun toString(): String = "Queue(${name.decodeToString()})"
}

/** How long the first ready job has been ready; zero if there is none. */
public val QueueStats.oldestAge: Duration get() = oldestAgeMs.milliseconds
