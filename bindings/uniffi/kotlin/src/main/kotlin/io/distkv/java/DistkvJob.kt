package io.distkv.java

import io.distkv.ClaimedJob
import io.distkv.ffi.JobOutcome
import java.time.Duration
import java.util.concurrent.CompletableFuture
import kotlin.time.toKotlinDuration

/** A claimed job. It is thread-safe, and the claim is renewed in the background by default. */
public class DistkvJob internal constructor(@get:JvmSynthetic internal val job: ClaimedJob) : AutoCloseable {
    private val pending = PendingCalls()

    /** The name of the job's queue. */
    public val queue: ByteArray get() = job.queue

    /** The job's id, which is the same in every attempt. */
    public val id: String get() = job.id

    /** The job's value. */
    public val value: ByteArray get() = job.value

    /** How often the job has been claimed, including this time. */
    public val attempts: Long get() = job.attempts

    /** Whether the claim may have ended. */
    public val isLost: Boolean get() = job.isLost

    /** Stops the renewal and calls [fail], unless the job has ended. While the JVM shuts down, it calls [release] instead. */
    override fun close(): Unit = uninterruptibly {
        pending.join()
        job.endBlock(JobOutcome.Failed("the job was closed without an acknowledgement"))
    }

    @JvmSynthetic
    internal suspend fun joinPendingCalls(): Unit = pending.join()

    override fun toString(): String = job.toString()

    // BEGIN GENERATED: java_job

    /** Waits until [isLost] is true. */
    public fun awaitLoss(): Unit = blocking {
        job.awaitLoss()
    }

    /** [awaitLoss] as a future. */
    public fun awaitLossAsync(): CompletableFuture<Void?> = future {
        job.awaitLoss()
        null
    }

    /** Restarts the TTL, as `manualRenewal` requires. Fails if [isLost] is true. */
    public fun renew(): Unit = blocking {
        job.renew()
    }

    /** [renew] as a future. */
    public fun renewAsync(): CompletableFuture<Void?> = future {
        job.renew()
        null
    }

    /** Deletes the job, or fails if the claim has ended. It cannot be cancelled. */
    public fun ack(): Unit = uninterruptibly {
        job.ack()
    }

    /** [ack] as a future. */
    public fun ackAsync(): CompletableFuture<Void?> = pending.start {
        job.ack()
        null
    }

    /**
     * Returns the job to its queue after [delay], by default the claim's backoff. After its last attempt it goes
     * to the dead-letter list instead. Like [ack].
     */
    @JvmOverloads
    public fun retry(delay: Duration? = null): Unit = uninterruptibly {
        job.retry(delay = delay?.toKotlinDuration())
    }

    /** [retry] as a future. */
    @JvmOverloads
    public fun retryAsync(delay: Duration? = null): CompletableFuture<Void?> = pending.start {
        job.retry(delay = delay?.toKotlinDuration())
        null
    }

    /** Like [retry], after the claim's backoff. The dead-letter list keeps the last [error]. */
    public fun fail(error: String): Unit = uninterruptibly {
        job.fail(error = error)
    }

    /** [fail] as a future. */
    public fun failAsync(error: String): CompletableFuture<Void?> = pending.start {
        job.fail(error = error)
        null
    }

    /** Returns the job to its queue without using up an attempt. Like [ack]. */
    public fun release(): Unit = uninterruptibly {
        job.release()
    }

    /** [release] as a future. */
    public fun releaseAsync(): CompletableFuture<Void?> = pending.start {
        job.release()
        null
    }
    // END GENERATED
}
