package io.distkv.java

import io.distkv.DeadJob
import io.distkv.Queue
import io.distkv.QueueStats
import io.distkv.utf8
import java.time.Duration
import java.util.concurrent.CompletableFuture
import kotlin.time.toKotlinDuration

/** A job queue. It is thread-safe, and delivers each job at least once, to one consumer at a time. */
public class DistkvQueue internal constructor(private val queue: Queue) {
    /** Starts a worker that runs [handler] for each job on its own threads. [Queue.work] describes the options. */
    @JvmOverloads
    public fun startWorker(handler: DistkvJobHandler, options: WorkerOptions = WorkerOptions()): DistkvWorker =
        DistkvWorker(queue.client, listOf(queue.name), handler, options)

    /** Like [startWorker], but blocks until the JVM shuts down. An interrupt is [DistkvWorker.stopNow]. */
    @JvmOverloads
    public fun work(handler: DistkvJobHandler, options: WorkerOptions = WorkerOptions()): Unit = blocking {
        startWorker(handler, options).awaitOrStop()
    }

    /** [work] as a future. */
    @JvmOverloads
    public fun workAsync(handler: DistkvJobHandler, options: WorkerOptions = WorkerOptions()): CompletableFuture<Void?> = future {
        startWorker(handler, options).awaitOrStop()
        null
    }

    override fun toString(): String = queue.toString()

    // BEGIN GENERATED: java_queue

    /** Adds a job that becomes ready after [delay], and returns its id. */
    @JvmOverloads
    public fun put(value: ByteArray, delay: Duration = Duration.ZERO, timeout: Duration? = null): String = blocking {
        queue.put(value = value, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
    }

    /** [put] as a future. */
    @JvmOverloads
    public fun putAsync(value: ByteArray, delay: Duration = Duration.ZERO, timeout: Duration? = null): CompletableFuture<String> =
        future {
            queue.put(value = value, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
        }

    /** The same for text. */
    @JvmOverloads
    public fun put(value: String, delay: Duration = Duration.ZERO, timeout: Duration? = null): String = blocking {
        queue.put(value = value.utf8(), delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
    }

    /** [put] as a future. */
    @JvmOverloads
    public fun putAsync(value: String, delay: Duration = Duration.ZERO, timeout: Duration? = null): CompletableFuture<String> =
        future {
            queue.put(value = value.utf8(), delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
        }

    /** Adds jobs atomically and in order, and returns their ids. */
    @JvmOverloads
    public fun putMany(values: Collection<String>, delay: Duration = Duration.ZERO, timeout: Duration? = null): List<String> =
        blocking {
            queue.putMany(values = values, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
        }

    /** [putMany] as a future. */
    @JvmOverloads
    public fun putManyAsync(
        values: Collection<String>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<List<String>> = future {
        queue.putMany(values = values, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
    }

    /** Adds jobs atomically and in order, and returns their ids. */
    @JvmOverloads
    public fun putMany(values: Iterable<ByteArray>, delay: Duration = Duration.ZERO, timeout: Duration? = null): List<String> =
        blocking {
            queue.putMany(values = values, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
        }

    /** [putMany] as a future. */
    @JvmOverloads
    public fun putManyAsync(
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<List<String>> = future {
        queue.putMany(values = values, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
    }

    /**
     * Adds a job, unless the queue got one with the same [key] within that job's [window]. Returns the id of
     * either.
     */
    @JvmOverloads
    public fun putOnce(
        value: ByteArray,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        queue.putOnce(
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [putOnce] as a future. */
    @JvmOverloads
    public fun putOnceAsync(
        value: ByteArray,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        queue.putOnce(
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun putOnce(
        value: String,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        queue.putOnce(
            value = value.utf8(),
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [putOnce] as a future. */
    @JvmOverloads
    public fun putOnceAsync(
        value: String,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        queue.putOnce(
            value = value.utf8(),
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** Waits for a job and claims it. Returns `null` after `maxWait`, if that is set. */
    @JvmOverloads
    public fun claim(options: ClaimOptions = ClaimOptions()): DistkvJob? = blocking {
        queue.claim(
            wait = options.values.wait,
            ttl = options.values.ttl,
            maxAttempts = options.values.maxAttempts,
            manualRenewal = options.values.manualRenewal,
            backoff = options.values.backoff,
            maxBackoff = options.values.maxBackoff,
        )?.let(::DistkvJob)
    }

    /** [claim] as a future. */
    @JvmOverloads
    public fun claimAsync(options: ClaimOptions = ClaimOptions()): CompletableFuture<DistkvJob?> = acquiring {
        queue.claim(
            wait = options.values.wait,
            ttl = options.values.ttl,
            maxAttempts = options.values.maxAttempts,
            manualRenewal = options.values.manualRenewal,
            backoff = options.values.backoff,
            maxBackoff = options.values.maxBackoff,
        )?.let(::DistkvJob)
    }

    /** Counts the jobs. */
    @JvmOverloads
    public fun stats(timeout: Duration? = null): QueueStats = blocking {
        queue.stats(timeout = timeout?.toKotlinDuration())
    }

    /** [stats] as a future. */
    @JvmOverloads
    public fun statsAsync(timeout: Duration? = null): CompletableFuture<QueueStats> = future {
        queue.stats(timeout = timeout?.toKotlinDuration())
    }

    /** Returns the oldest jobs of the dead-letter list. */
    @JvmOverloads
    public fun dead(limit: Int = 100, timeout: Duration? = null): List<DeadJob> = blocking {
        queue.dead(limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /** [dead] as a future. */
    @JvmOverloads
    public fun deadAsync(limit: Int = 100, timeout: Duration? = null): CompletableFuture<List<DeadJob>> = future {
        queue.dead(limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /** Moves a dead job to the queue. Returns whether it was dead. */
    @JvmOverloads
    public fun requeue(id: String, timeout: Duration? = null): Boolean = blocking {
        queue.requeue(id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [requeue] as a future. */
    @JvmOverloads
    public fun requeueAsync(id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        queue.requeue(id = id, timeout = timeout?.toKotlinDuration())
    }

    /** Moves all dead jobs to the queue, and returns their number. */
    @JvmOverloads
    public fun requeueAll(timeout: Duration? = null): Long = blocking {
        queue.requeueAll(timeout = timeout?.toKotlinDuration())
    }

    /** [requeueAll] as a future. */
    @JvmOverloads
    public fun requeueAllAsync(timeout: Duration? = null): CompletableFuture<Long> = future {
        queue.requeueAll(timeout = timeout?.toKotlinDuration())
    }

    /** Deletes a job in any state. Returns whether it existed. */
    @JvmOverloads
    public fun delete(id: String, timeout: Duration? = null): Boolean = blocking {
        queue.delete(id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [delete] as a future. */
    @JvmOverloads
    public fun deleteAsync(id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        queue.delete(id = id, timeout = timeout?.toKotlinDuration())
    }
    // END GENERATED
}
