package io.distkv.java

import io.distkv.DistkvException
import io.distkv.Fence
import io.distkv.Transaction
import io.distkv.expiry
import io.distkv.utf8
import java.time.Duration
import java.util.AbstractMap.SimpleImmutableEntry
import java.util.concurrent.CompletableFuture
import java.util.concurrent.ConcurrentHashMap
import kotlin.time.toKotlinDuration

/** One attempt of [DistkvClient.transact]. It is thread-safe. Writes are buffered without blocking, and reads see them. */
public class DistkvTransaction internal constructor(private val transaction: Transaction) {
    private val pending = PendingCalls()
    private val reads: MutableSet<CompletableFuture<*>> = ConcurrentHashMap.newKeySet()

    /** Runs [body], then waits for its increments, so that the commit has all of them. */
    @JvmSynthetic
    internal suspend fun <T> execute(body: suspend (DistkvTransaction) -> T): T {
        val result = body(this)
        // The writes of a stage that depends on such a read would miss the commit.
        if (reads.any { !it.isDone }) {
            throw DistkvException.InvalidArgument(
                "the transaction's function ended before one of its reads, so nothing was committed; wait for every future",
            )
        }
        pending.join()
        return result
    }

    private fun <T> reading(call: suspend () -> T): CompletableFuture<T> {
        val read = future(call)
        reads.add(read)
        read.whenComplete { _, _ -> reads.remove(read) }
        return read
    }

    /** Buffers a put until the commit. */
    @JvmOverloads
    public fun put(key: ByteArray, value: ByteArray, options: ExpiryOptions = ExpiryOptions()): Unit = with(options.values) {
        transaction.attempt.put(key, value, expiry(ttl, lease, keepTtl))
    }

    /** The same for text. */
    @JvmOverloads
    public fun put(key: String, value: ByteArray, options: ExpiryOptions = ExpiryOptions()): Unit =
        put(transaction.written(key), value, options)

    /** The same for text. */
    @JvmOverloads
    public fun put(key: String, value: String, options: ExpiryOptions = ExpiryOptions()): Unit =
        put(key, transaction.written(value), options)

    /** Buffers a delete until the commit. */
    public fun delete(key: ByteArray): Unit = transaction.delete(key)

    /** The same for text. */
    public fun delete(key: String): Unit = transaction.delete(key)

    /** Adds to an integer at the commit, without reading it, so transactions that only add to a key do not conflict. */
    public fun add(key: ByteArray, by: Long): Unit = transaction.add(key, by)

    /** The same for text. */
    public fun add(key: String, by: Long): Unit = transaction.add(key, by)

    /** Makes the transaction fail, without a retry, if the lock is lost. */
    public fun fence(lock: DistkvLock): Unit = fence(lock.fence)

    /** The same for a lock of any process. */
    public fun fence(fence: Fence): Unit = transaction.fence(fence)

    /** Adds a job to a queue with the commit, and returns its id. */
    @JvmOverloads
    public fun enqueue(queue: ByteArray, value: ByteArray, delay: Duration = Duration.ZERO): String =
        transaction.enqueue(queue, value, delay.toKotlinDuration())

    /** The same for text. */
    @JvmOverloads
    public fun enqueue(queue: String, value: ByteArray, delay: Duration = Duration.ZERO): String =
        transaction.enqueue(queue, value, delay.toKotlinDuration())

    /** The same for text. */
    @JvmOverloads
    public fun enqueue(queue: String, value: String, delay: Duration = Duration.ZERO): String =
        transaction.enqueue(queue, value, delay.toKotlinDuration())

    /** Acknowledges a job with the commit. The transaction fails if the claim is lost. */
    public fun ack(job: DistkvJob): Unit = transaction.ack(job.job)

    // BEGIN GENERATED: java_transaction

    /** Returns a key's value, or `null` if it is absent. */
    public fun get(key: ByteArray): ByteArray? = blocking {
        transaction.get(key = key)
    }

    /** [get] as a future. */
    public fun getAsync(key: ByteArray): CompletableFuture<ByteArray?> = reading {
        transaction.get(key = key)
    }

    /** The same for text. */
    public fun get(key: String): ByteArray? = blocking {
        transaction.get(key = key.utf8())
    }

    /** [get] as a future. */
    public fun getAsync(key: String): CompletableFuture<ByteArray?> = reading {
        transaction.get(key = key.utf8())
    }

    /** Like [get], but decodes the value as UTF-8. */
    public fun getString(key: ByteArray): String? = blocking {
        transaction.getString(key = key)
    }

    /** [getString] as a future. */
    public fun getStringAsync(key: ByteArray): CompletableFuture<String?> = reading {
        transaction.getString(key = key)
    }

    /** The same for text. */
    public fun getString(key: String): String? = blocking {
        transaction.getString(key = key.utf8())
    }

    /** [getString] as a future. */
    public fun getStringAsync(key: String): CompletableFuture<String?> = reading {
        transaction.getString(key = key.utf8())
    }

    /** Returns each key's value, or `null` where it is absent. */
    public fun getMany(keys: Collection<String>): List<ByteArray?> = blocking {
        transaction.getMany(keys = keys)
    }

    /** [getMany] as a future. */
    public fun getManyAsync(keys: Collection<String>): CompletableFuture<List<ByteArray?>> = reading {
        transaction.getMany(keys = keys)
    }

    /** Returns each key's value, or `null` where it is absent. */
    public fun getMany(keys: Iterable<ByteArray>): List<ByteArray?> = blocking {
        transaction.getMany(keys = keys)
    }

    /** [getMany] as a future. */
    public fun getManyAsync(keys: Iterable<ByteArray>): CompletableFuture<List<ByteArray?>> = reading {
        transaction.getMany(keys = keys)
    }

    /** Returns the keys with a prefix and their values. A concurrent change in that range is a conflict. */
    @JvmOverloads
    public fun scan(prefix: ByteArray, options: RangeOptions = RangeOptions()): List<Map.Entry<ByteArray, ByteArray>> = blocking {
        transaction.scan(
            prefix = prefix,
            start = options.values.start,
            end = options.values.end,
            reverse = options.values.reverse,
            limit = options.values.limit,
            keysOnly = options.values.keysOnly,
            after = options.values.after,
        ).map { SimpleImmutableEntry(it.first, it.second) }
    }

    /** [scan] as a future. */
    @JvmOverloads
    public fun scanAsync(
        prefix: ByteArray,
        options: RangeOptions = RangeOptions(),
    ): CompletableFuture<List<Map.Entry<ByteArray, ByteArray>>> = reading {
        transaction.scan(
            prefix = prefix,
            start = options.values.start,
            end = options.values.end,
            reverse = options.values.reverse,
            limit = options.values.limit,
            keysOnly = options.values.keysOnly,
            after = options.values.after,
        ).map { SimpleImmutableEntry(it.first, it.second) }
    }

    /** The same for text. */
    @JvmOverloads
    public fun scan(prefix: String, options: RangeOptions = RangeOptions()): List<Map.Entry<ByteArray, ByteArray>> = blocking {
        transaction.scan(
            prefix = prefix.utf8(),
            start = options.values.start,
            end = options.values.end,
            reverse = options.values.reverse,
            limit = options.values.limit,
            keysOnly = options.values.keysOnly,
            after = options.values.after,
        ).map { SimpleImmutableEntry(it.first, it.second) }
    }

    /** [scan] as a future. */
    @JvmOverloads
    public fun scanAsync(
        prefix: String,
        options: RangeOptions = RangeOptions(),
    ): CompletableFuture<List<Map.Entry<ByteArray, ByteArray>>> = reading {
        transaction.scan(
            prefix = prefix.utf8(),
            start = options.values.start,
            end = options.values.end,
            reverse = options.values.reverse,
            limit = options.values.limit,
            keysOnly = options.values.keysOnly,
            after = options.values.after,
        ).map { SimpleImmutableEntry(it.first, it.second) }
    }

    /** Reads an integer, buffers its sum with [by] and returns that. */
    @JvmOverloads
    public fun increment(key: ByteArray, by: Long = 1, options: TtlOptions = TtlOptions()): Long = blocking {
        transaction.increment(key = key, by = by, ttl = options.values.ttl, keepTtl = options.values.keepTtl)
    }

    /** [increment] as a future. */
    @JvmOverloads
    public fun incrementAsync(key: ByteArray, by: Long = 1, options: TtlOptions = TtlOptions()): CompletableFuture<Long> =
        pending.start {
            transaction.increment(key = key, by = by, ttl = options.values.ttl, keepTtl = options.values.keepTtl)
        }

    /** The same for text. */
    @JvmOverloads
    public fun increment(key: String, by: Long = 1, options: TtlOptions = TtlOptions()): Long = blocking {
        transaction.increment(key = transaction.written(key), by = by, ttl = options.values.ttl, keepTtl = options.values.keepTtl)
    }

    /** [increment] as a future. */
    @JvmOverloads
    public fun incrementAsync(key: String, by: Long = 1, options: TtlOptions = TtlOptions()): CompletableFuture<Long> =
        pending.start {
            transaction.increment(
                key = transaction.written(key),
                by = by,
                ttl = options.values.ttl,
                keepTtl = options.values.keepTtl,
            )
        }
    // END GENERATED
}
