package io.distkv

import io.distkv.ffi.JobHandle
import io.distkv.ffi.JobOutcome
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import kotlin.time.Duration

/**
 * A job from [Queue.claim]. The name `Job` would clash with that of `kotlinx.coroutines`. Coroutines and threads may share it.
 *
 * By default the claim is renewed in the background. End it with [process], [ack], [retry], [fail] or [release]: otherwise the
 * job stays claimed until it is garbage collected or its client is closed. [Queue.work] ends its jobs itself.
 */
public class ClaimedJob internal constructor(
    internal val handle: JobHandle,
    /** Keeps the client, and the node that it may own, alive. */
    @Suppress("unused") private val client: Client,
) {
    init {
        handle.markDelivered()
    }

    /** The name of its queue. */
    public val queue: ByteArray get() = handle.queue()

    /** Its id, which is the same in every attempt. */
    public val id: String = handle.id()

    /** Its value. */
    public val value: ByteArray = handle.value()

    /** How many times it has been claimed, including this time. */
    public val attempts: Long = handle.attempts()

    /** Whether the claim may have ended: it was not renewed for a whole TTL, the job has ended, or its client was closed. */
    public val isLost: Boolean get() = handle.isLost()

    /** Suspends until [isLost] is true. */
    public suspend fun awaitLoss(): Unit = awaited { handle.lost() }

    /** Deletes the job. Throws [DistkvException.Conflict] if the claim has ended. It also runs in a cancelled coroutine. */
    public suspend fun ack(): Unit = withContext(NonCancellable) { awaited { handle.ack() } }

    /**
     * Returns the job to its queue after [delay], by default the claim's backoff. After its last attempt it goes to the
     * dead-letter list instead. Otherwise like [ack].
     */
    public suspend fun retry(delay: Duration? = null) {
        if (delay == null) return fail("")
        withContext(NonCancellable) { awaited { handle.retry(delay.milliseconds()) } }
    }

    /** Like [retry], with the claim's backoff as the delay. After the last attempt, the dead-letter list keeps [error]. */
    public suspend fun fail(error: String): Unit = withContext(NonCancellable) { awaited { handle.fail(errorText(error)) } }

    /** Returns the job to its queue without using up an attempt. Otherwise like [ack]. */
    public suspend fun release(): Unit = withContext(NonCancellable) { awaited { handle.release() } }

    /** Restarts the TTL, as `manualRenewal` requires. Throws [DistkvException.Conflict] if the claim may be lost. */
    public suspend fun renew(): Unit = unlessCancelled { handle.renew() }

    /** Runs [body]. Unless that has ended the job, acknowledges it if [body] returns, and otherwise calls [fail]. */
    public suspend fun <T> process(body: suspend (ClaimedJob) -> T): T {
        val outcome = runCatching { body(this) }
        outcome.onSuccess { endBlock(JobOutcome.Done) }
        outcome.onFailure { error -> runCatching { endBlock(failedWith(error)) }.onFailure(error::addSuppressed) }
        return outcome.getOrThrow()
    }

    /** Always stops the renewal. A failure while the JVM shuts down uses no attempt, because the shutdown is its likely cause. */
    internal suspend fun endBlock(outcome: JobOutcome) {
        val stored = if (outcome is JobOutcome.Failed && Running.isShuttingDown()) JobOutcome.Released else outcome
        withContext(NonCancellable) { awaited { handle.endBlock(stored) } }
    }

    override fun toString(): String = "ClaimedJob(id=$id, attempts=$attempts)"
}

/** More than the store keeps of an error. */
private const val ERROR_CHARS = 2000

/** Replaces unpaired surrogates, which the generated code rejects. */
private fun errorText(error: String): String = error.take(ERROR_CHARS).encodeToByteArray().decodeToString()

internal fun failedWith(error: Throwable): JobOutcome =
    JobOutcome.Failed(runCatching { errorText(error.toString()) }.getOrDefault(error.javaClass.name))
