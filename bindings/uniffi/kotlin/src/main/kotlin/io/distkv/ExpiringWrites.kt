package io.distkv

import kotlin.experimental.ExperimentalTypeInference
import kotlin.time.Duration

/** The overloads of [Client] that keep or set the expiry of what they write. */
@OptIn(ExperimentalTypeInference::class)
public sealed class ExpiringWrites : Partitions() {
    /**
     * [Client.increment] for a key that expires.
     *
     * @param ttl is set only if the key has no expiry yet, so later increments do not extend it.
     * @param keepTtl whether the key keeps its TTL or lease, or becomes permanent. By default it keeps it.
     */
    public suspend fun increment(
        key: ByteArray,
        by: Long = 1,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
    ): Long = unlessCancelled { handle.incrementWith(key, by, ttlOptions(ttl, keepTtl), changing(timeout)) }

    /** The same for text. */
    public suspend fun increment(
        key: String,
        by: Long = 1,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
    ): Long = increment(key.utf8(), by, timeout, ttl, keepTtl)

    /** [Client.put], where [keepTtl] makes the key keep its TTL or lease. */
    public suspend fun put(
        key: ByteArray,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
        keepTtl: Boolean,
    ): Long = direct.put(key, value, expiry(ttl, lease, keepTtl), fence, changing(timeout, ifRevision, ifAbsent))

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
        keepTtl: Boolean,
    ): Long = put(key.utf8(), value.utf8(), ifRevision, ifAbsent, timeout, ttl, lease, fence, keepTtl)

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
        keepTtl: Boolean,
    ): Long = put(key.utf8(), value, ifRevision, ifAbsent, timeout, ttl, lease, fence, keepTtl)

    /** The same for text. */
    public suspend fun put(
        key: ByteArray,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
        keepTtl: Boolean,
    ): Long = put(key, value.utf8(), ifRevision, ifAbsent, timeout, ttl, lease, fence, keepTtl)

    /** [Client.putMany] with one expiry for all keys, as for [put]. */
    public suspend fun putMany(
        pairs: Iterable<Pair<ByteArray, ByteArray>>,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        keepTtl: Boolean = false,
        byPartition: Boolean = false,
    ): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition, expiry(ttl, lease, keepTtl))

    /** The same for text. */
    @JvmName("putManyOfText")
    public suspend fun putMany(
        pairs: Iterable<Pair<String, String>>,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        keepTtl: Boolean = false,
        byPartition: Boolean = false,
    ): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition, expiry(ttl, lease, keepTtl))

    /** The same for text. */
    @JvmName("putManyWithTextKeys")
    public suspend fun putMany(
        pairs: Iterable<Pair<String, ByteArray>>,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        keepTtl: Boolean = false,
        byPartition: Boolean = false,
    ): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition, expiry(ttl, lease, keepTtl))

    /** The same for text. */
    @JvmName("putManyWithTextValues")
    public suspend fun putMany(
        pairs: Iterable<Pair<ByteArray, String>>,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        keepTtl: Boolean = false,
        byPartition: Boolean = false,
    ): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition, expiry(ttl, lease, keepTtl))

    /** [Client.update] for a key that expires: [ttl] restarts its TTL, and `keepTtl = false` removes its TTL or lease. */
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = native { handle.update(key, ttlOptions(ttl, keepTtl), changing(timeout)) }.use { runUpdate(it, change) }

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? = update(key.utf8(), timeout, ttl, keepTtl, change)

    /** The same for text. */
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = update(key.utf8(), timeout, ttl, keepTtl, change)

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        ttl: Duration? = null,
        keepTtl: Boolean? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? {
        val bytes: suspend (ByteArray?) -> ByteArray? = { old -> change(old)?.utf8() }
        return update(key, timeout, ttl, keepTtl, bytes)
    }
}
