package io.distkv

import io.distkv.ffi.ScanOptions
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlin.time.Duration

/**
 * One attempt of [Client.transact]. It buffers writes until the commit, and its reads see them.
 *
 * Coroutines may share it. Once the attempt has ended, calls throw [DistkvException.Closed]. Text is encoded as UTF-8.
 */
public class Transaction internal constructor(internal val attempt: Direct.Attempt) {
    private val handle get() = attempt.handle

    /** The value of a key; `null` if it is absent. */
    public suspend fun get(key: ByteArray): ByteArray? = attempt.get(key)

    /** The same for text. */
    public suspend fun get(key: String): ByteArray? = get(key.utf8())

    /** Like [get], but decodes the value as UTF-8. */
    public suspend fun getString(key: ByteArray): String? = get(key)?.text()

    /** The same for text. */
    public suspend fun getString(key: String): String? = getString(key.utf8())

    /** The values of many keys, in their order; `null` for those that are absent. */
    public suspend fun getMany(keys: Iterable<ByteArray>): List<ByteArray?> = awaited { handle.getMany(keys.toList()) }

    /** The same for text. */
    @JvmName("getManyOfText")
    public suspend fun getMany(keys: Iterable<String>): List<ByteArray?> = getMany(keys.map(String::utf8))

    /**
     * All keys and values of a range, selected as in [Client.scan]. The transaction conflicts if a key in the part that was
     * read is added, changed or deleted before the commit.
     */
    public suspend fun scan(
        prefix: ByteArray? = null,
        start: ByteArray? = null,
        end: ByteArray? = null,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        after: ByteArray? = null,
    ): List<Pair<ByteArray, ByteArray>> {
        val options = ScanOptions(prefix, start, end, reverse, keysOnly, limit, after = after)
        return awaited { handle.scan(options) }.map { it.key to it.value }
    }

    /** The same for a text prefix. */
    public suspend fun scan(
        prefix: String,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        start: String? = null,
        end: String? = null,
        after: String? = null,
    ): List<Pair<ByteArray, ByteArray>> = scan(prefix.utf8(), start?.utf8(), end?.utf8(), reverse, limit, keysOnly, after?.utf8())

    /** The same for text bounds; `null` for unbounded. */
    public suspend fun scan(
        start: String?,
        end: String?,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
    ): List<Pair<ByteArray, ByteArray>> = scan("", reverse, limit, keysOnly, start, end)

    /** The same with any of the bounds, by name. */
    public suspend fun scan(
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        start: String? = null,
        end: String? = null,
        after: String? = null,
    ): List<Pair<ByteArray, ByteArray>> = scan("", reverse, limit, keysOnly, start, end, after)

    /** Buffers a put until the commit. */
    public fun put(key: ByteArray, value: ByteArray): Unit = attempt.put(key, value, null)

    /** The same for text. */
    public fun put(key: String, value: String): Unit = put(written(key), written(value))

    /** The same for text. */
    public fun put(key: String, value: ByteArray): Unit = put(written(key), value)

    /** The same for text. */
    public fun put(key: ByteArray, value: String): Unit = put(key, written(value))

    /** Buffers a put of a key that expires after [ttl], or when [lease] ends. */
    public fun put(key: ByteArray, value: ByteArray, ttl: Duration? = null, lease: LeaseRef? = null): Unit =
        attempt.put(key, value, expiry(ttl, lease))

    /** The same for text. */
    public fun put(key: String, value: String, ttl: Duration? = null, lease: LeaseRef? = null): Unit =
        put(written(key), written(value), ttl, lease)

    /** The same for text. */
    public fun put(key: String, value: ByteArray, ttl: Duration? = null, lease: LeaseRef? = null): Unit =
        put(written(key), value, ttl, lease)

    /** The same for text. */
    public fun put(key: ByteArray, value: String, ttl: Duration? = null, lease: LeaseRef? = null): Unit =
        put(key, written(value), ttl, lease)

    /** Buffers a put, where [keepTtl] makes the key keep its TTL or lease. */
    public fun put(key: ByteArray, value: ByteArray, keepTtl: Boolean): Unit =
        attempt.put(key, value, expiry(null, null, keepTtl))

    /** The same for text. */
    public fun put(key: String, value: String, keepTtl: Boolean): Unit = put(written(key), written(value), keepTtl)

    /** The same for text. */
    public fun put(key: String, value: ByteArray, keepTtl: Boolean): Unit = put(written(key), value, keepTtl)

    /** The same for text. */
    public fun put(key: ByteArray, value: String, keepTtl: Boolean): Unit = put(key, written(value), keepTtl)

    /**
     * Reads an integer, buffers its sum with [by] and returns that; see [Client.increment]. The key keeps its TTL or lease
     * unless [keepTtl] is false.
     */
    public suspend fun increment(key: ByteArray, by: Long = 1, ttl: Duration? = null, keepTtl: Boolean? = null): Long =
        awaited { handle.increment(key, by, ttlOptions(ttl, keepTtl)) }

    /** The same for text. */
    public suspend fun increment(key: String, by: Long = 1, ttl: Duration? = null, keepTtl: Boolean? = null): Long =
        increment(written(key), by, ttl, keepTtl)

    /**
     * Adds to an integer at the commit, without reading it, so transactions that only add to a key do not conflict. An absent
     * key counts as 0, and the key keeps its TTL or lease.
     */
    public fun add(key: ByteArray, by: Long = 1): Unit = native { handle.add(key, by) }

    /** The same for text. */
    public fun add(key: String, by: Long = 1): Unit = add(written(key), by)

    /** Makes the commit depend on a lock. If that is lost, [Client.transact] throws [DistkvException.Conflict] with no retry. */
    public fun fence(fence: FenceRef): Unit = native { handle.fence(fence.toNative()) }

    /** Adds a job to a queue when the transaction commits, and returns its id. */
    public fun enqueue(queue: ByteArray, value: ByteArray, delay: Duration = Duration.ZERO): String =
        native { handle.enqueue(queue, value, delay.milliseconds()) }

    /** The same for text. */
    public fun enqueue(queue: String, value: String, delay: Duration = Duration.ZERO): String =
        enqueue(written(queue), written(value), delay)

    /** The same for text. */
    public fun enqueue(queue: String, value: ByteArray, delay: Duration = Duration.ZERO): String =
        enqueue(written(queue), value, delay)

    /** Acknowledges a job with the commit. If its claim is lost, [Client.transact] throws [DistkvException.Conflict]. */
    public fun ack(job: ClaimedJob): Unit = native { handle.ack(job.handle) }

    /** Buffers a delete until the commit. */
    public fun delete(key: ByteArray): Unit = native { handle.delete(key) }

    /** The same for text. */
    public fun delete(key: String): Unit = delete(written(key))

    /** Encodes an argument of a write. If that fails, the other writes must not commit either. */
    internal fun written(text: String): ByteArray = try {
        text.utf8()
    } catch (error: DistkvException.InvalidArgument) {
        handle.refuseWrite(false, error.message.orEmpty())
        throw error
    }
}

/** Runs [body] on [first] and on each following attempt, until one commits or fails after consistent reads. */
internal suspend fun <T> runAttempts(first: Direct.Attempt, body: suspend (Transaction) -> T): T {
    var next = first
    while (true) {
        val attempt = next
        try {
            val outcome = runCatching { body(Transaction(attempt)) }
            next = attempt.finish(outcome.isSuccess) ?: return outcome.getOrThrow()
        } finally {
            // The garbage collector frees the handle. Destroying it here would make later calls on the Transaction throw
            // IllegalStateException instead of Closed.
            attempt.discard()
        }
    }
}

/** Like [awaited], but sends nothing if the coroutine is already cancelled. */
internal suspend fun <T> unlessCancelled(call: suspend () -> T): T {
    currentCoroutineContext().ensureActive()
    return awaited(call)
}
