package io.distkv

import io.distkv.ffi.ClientHandle
import io.distkv.ffi.ClientOptions
import io.distkv.ffi.ScanOptions
import io.distkv.ffi.TuningChange
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlin.experimental.ExperimentalTypeInference
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/**
 * A key-value client, through an in-process node ([Node.client], [open]) or over the network ([connect]).
 *
 * Any number of threads and coroutines may use it at once. Cancelling a coroutine cancels its call, but a write may
 * still be applied. Every call throws [DistkvException] on failure, and is limited by its `timeout`, by default the
 * client's. Keys have 1 byte to 16 KiB, values up to 8 MiB.
 *
 * Keys and values are bytes. A [String] is also accepted and encoded as UTF-8; results are bytes, except those of [getString].
 *
 * @property timeout the default timeout of calls.
 */
@OptIn(ExperimentalTypeInference::class) // for declaring what is chosen by the result of a lambda; to call it takes nothing
public class Client internal constructor(
    override val handle: ClientHandle,
    public val timeout: Duration = TIMEOUT,
    /** The node that it was made from: it is to be closed with the JVM, and so must not be collected before. */
    private val node: Node? = null,
) : ExpiringWrites(), AutoCloseable {
    override val direct = Direct(handle)

    /** The value of a key; `null` if it is absent. */
    public suspend fun get(
        key: ByteArray,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): ByteArray? = getEntry(key, consistency, prefer, timeout)?.value

    /** The same for text. */
    public suspend fun get(
        key: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): ByteArray? = get(key.utf8(), consistency, prefer, timeout)

    /** Like [get], but decodes the value as UTF-8. Throws [DistkvException.InvalidArgument] if it is not valid UTF-8. */
    public suspend fun getString(
        key: ByteArray,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): String? = get(key, consistency, prefer, timeout)?.text()

    /** The same for text. */
    public suspend fun getString(
        key: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): String? = getString(key.utf8(), consistency, prefer, timeout)

    /** The value of a key with the revision that wrote it; `null` if it is absent. */
    public suspend fun getEntry(
        key: ByteArray,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Entry? = direct.get(key, (timeout ?: this.timeout).milliseconds(), consistency, prefer)

    /** The same for text. */
    public suspend fun getEntry(
        key: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Entry? = getEntry(key.utf8(), consistency, prefer, timeout)

    /**
     * Sets the value of a key and returns the new revision.
     *
     * @param ifRevision only if the key has this revision, 0 for an absent one; otherwise [DistkvException.Conflict].
     * @param ifAbsent only if the key is absent; otherwise [DistkvException.Conflict].
     */
    public suspend fun put(
        key: ByteArray,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = direct.put(key, value, expiry(null, null), NO_FENCE, changing(timeout, ifRevision, ifAbsent))

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key.utf8(), value.utf8(), ifRevision, ifAbsent, timeout)

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key.utf8(), value, ifRevision, ifAbsent, timeout)

    /** The same for text. */
    public suspend fun put(
        key: ByteArray,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key, value.utf8(), ifRevision, ifAbsent, timeout)

    /** Deletes a key and returns whether it existed. With [ifRevision] it is conditional, as for [put]. */
    public suspend fun delete(key: ByteArray, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        direct.delete(key, changing(timeout, ifRevision))

    /** The same for text. */
    public suspend fun delete(key: String, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        delete(key.utf8(), ifRevision, timeout)

    /**
     * An atomic read-modify-write: applies [change] to the value and writes the result, retrying on conflict. Returns
     * the new revision, or `null` if [change] returned `null` to leave the key unchanged.
     *
     * Throws [DistkvException.Conflict] if conflicts last for [timeout], or after 1000 attempts.
     *
     * @param change receives the value, `null` for an absent key. It may suspend and use the store. It may be called
     * several times; only its last result is written.
     */
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = update(key, timeout, null, null, change)

    /** The same for text. */
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = update(key.utf8(), timeout, change)

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? {
        val bytes: suspend (ByteArray?) -> ByteArray? = { old -> change(old)?.utf8() }
        return update(key, timeout, bytes)
    }

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? = update(key.utf8(), timeout, change)

    /**
     * Reads many keys in one call and returns their values in order; `null` for those that are absent. They are read
     * at one instant, unless the read is stale. The limits are 10,000 keys and 256 MiB of values.
     */
    public suspend fun getMany(
        keys: Iterable<ByteArray>,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> = getMany(keys, false, consistency, prefer, timeout)

    /** The same for text. */
    @JvmName("getManyOfText")
    public suspend fun getMany(
        keys: Iterable<String>,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> = getMany(keys.map(String::utf8), consistency, prefer, timeout)

    /** Sets the values of many keys in one call and returns the new revision of each. As [batch]. */
    public suspend fun putMany(pairs: Iterable<Pair<ByteArray, ByteArray>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyOfText")
    public suspend fun putMany(pairs: Iterable<Pair<String, String>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyWithTextKeys")
    public suspend fun putMany(pairs: Iterable<Pair<String, ByteArray>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyWithTextValues")
    public suspend fun putMany(pairs: Iterable<Pair<ByteArray, String>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /**
     * Applies many changes in one call and returns their results in order. The limits are 10,000 changes and 16 MiB.
     *
     * The changes are applied in order, all or none.
     */
    public suspend fun batch(changes: Iterable<Change>, timeout: Duration? = null): List<Changed> =
        batch(changes, false, timeout)

    /**
     * Scans the keys with [prefix] from [start] (inclusive) to [end] (exclusive), in byte order. Each collection starts
     * a new scan and reads page by page. Each page of a partition comes from one point-in-time view, except for large
     * values, which are fetched when reached. A key that exists throughout the scan is returned exactly once.
     *
     * @param reverse scan in descending key order.
     * @param limit the maximum number of keys.
     * @param keysOnly omit the values, so that they are not transferred.
     * @param timeout how long each page may take.
     * @param after continue after this key, in the direction of the scan.
     */
    public fun scan(
        prefix: ByteArray? = null,
        start: ByteArray? = null,
        end: ByteArray? = null,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
        after: ByteArray? = null,
    ): Flow<Item> {
        val milliseconds = timeout?.milliseconds()
        val options =
            ScanOptions(prefix, start, end, reverse, keysOnly, limit, milliseconds, consistency, prefer, after)
        return flow {
            direct.scan(options).use { scan ->
                while (true) {
                    val page = scan.next()
                    if (page.isEmpty()) break
                    page.forEach { emit(it) }
                }
            }
        }
    }

    /** Scans the keys with a text prefix. */
    public fun scan(
        prefix: String,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
        start: String? = null,
        end: String? = null,
        after: String? = null,
    ): Flow<Item> =
        scan(prefix.utf8(), start?.utf8(), end?.utf8(), reverse, limit, keysOnly, consistency, prefer, timeout, after?.utf8())

    /** Scans the keys from [start] (inclusive) to [end] (exclusive), given as text; `null` for unbounded. */
    public fun scan(
        start: String?,
        end: String?,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Flow<Item> = scan("", reverse, limit, keysOnly, consistency, prefer, timeout, start, end)

    /** The same with any of the bounds, by name. They come last, so that a nullable prefix is not taken for a [start]. */
    public fun scan(
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
        start: String? = null,
        end: String? = null,
        after: String? = null,
    ): Flow<Item> = scan("", reverse, limit, keysOnly, consistency, prefer, timeout, start, end, after)

    /** The state of all keys at one instant during this call. Close it after its use. */
    public suspend fun snapshot(timeout: Duration? = null): Snapshot =
        Snapshot(Client(acquired { handle.snapshot(timeout?.milliseconds(), it) }, this.timeout, node))

    /**
     * Runs [body] in a strictly serializable transaction, commits its writes atomically and returns its result.
     *
     * If [body] throws, nothing is committed and its exception is rethrown. Cancelling the coroutine commits nothing, unless
     * the commit was already sent.
     *
     * @param timeout covers all attempts. If conflicts last that long, the call throws [DistkvException.Conflict].
     * @param body runs again after a conflict, so it should have no side effects outside the transaction.
     */
    public suspend fun <T> transact(timeout: Duration? = null, body: suspend (Transaction) -> T): T =
        runAttempts(direct.begin(changing(timeout)), body)

    /**
     * Applies all [writes] atomically, across partitions, if all [checks] hold. Returns one result per write.
     *
     * If a check fails, nothing is written, and [DistkvException.Conflict.failedCheck] is its index.
     */
    public suspend fun commit(checks: Iterable<Check>, writes: Iterable<Change>, timeout: Duration? = null): List<Changed> =
        commit(checks, writes, timeout, fence = NO_FENCE)

    /** The queue with this name, which has 1 to 200 bytes and no `/`. Makes no network call; queues need not be created. */
    public fun queue(name: ByteArray): Queue = Queue(this, name.copyOf())

    /** The same for text. */
    public fun queue(name: String): Queue = queue(name.utf8())

    /** Like [Queue.work] for 1 to 64 queues, with a handler for each name. They take turns and share the [concurrency]. */
    public suspend fun work(
        handlers: Map<String, suspend CoroutineScope.(ClaimedJob) -> Unit>,
        concurrency: Int? = null,
        ttl: Duration? = null,
        maxAttempts: Int? = null,
        backoff: Duration? = null,
        maxBackoff: Duration? = null,
        timeLimit: Duration? = null,
        stopTimeout: Duration? = null,
        stop: Job? = null,
    ) {
        val settings = workerSettings(concurrency, ttl, maxAttempts, backoff, maxBackoff, timeLimit, stopTimeout)
        val byQueue = handlers.toMap()
        runWorker(byQueue.keys.map { it.utf8() }, settings, stop) {
            byQueue.getValue(it.queue.decodeToString())(this, it)
        }
    }

    // BEGIN GENERATED: kotlin_client

    /**
     * Atomically adds `by`, which may be negative, to a signed 64-bit integer stored as decimal text, and returns
     * the new value. An absent key counts as 0.
     *
     * By default the key keeps its TTL or lease. A TTL that is given is set only if the key has no expiry yet, so
     * later increments do not extend it.
     *
     * [DistkvException.InvalidArgument] if the value is not such an integer or the sum overflows.
     */
    public suspend fun increment(key: ByteArray, by: Long = 1, timeout: Duration? = null): Long = unlessCancelled {
        handle.increment(key, by, changing(timeout))
    }

    /** The same for text. */
    public suspend fun increment(key: String, by: Long = 1, timeout: Duration? = null): Long =
        increment(key.utf8(), by, timeout)

    /**
     * Returns the number of keys with a prefix; with an empty one, of all keys. Like a scan, it does not read
     * from a single point in time, and the timeout applies to each page.
     */
    public suspend fun count(
        prefix: ByteArray = ByteArray(0),
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Long = awaited {
        direct.count(prefix, reading(consistency, prefer, timeout))
    }

    /** The same for text. */
    public suspend fun count(
        prefix: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Long =
        count(prefix.utf8(), consistency, prefer, timeout)

    /**
     * Deletes the keys with a prefix and returns their number. It is not atomic: after a failure, some may be
     * deleted. The timeout applies to each page.
     *
     * It leaves the keys of locks, elections and queues, unless the prefix starts with `locks`, `elections` or
     * `queues`. An empty prefix deletes all other keys, and fails with [DistkvException.InvalidArgument] unless
     * `allowAll` is set.
     */
    public suspend fun deletePrefix(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): Long = unlessCancelled {
        handle.deletePrefix(prefix, allowAll, changing(timeout))
    }

    /** The same for text. */
    public suspend fun deletePrefix(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long =
        deletePrefix(prefix.utf8(), allowAll, timeout)

    /**
     * Deletes the keys with a prefix, except those of locks and elections, and returns their number. It leaves
     * those of queues unless the prefix starts with `queues`. It is not atomic. The timeout applies to each page.
     *
     * An empty prefix fails with [DistkvException.InvalidArgument] unless `allowAll` is set.
     */
    public suspend fun deletePrefixKeepingLocks(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): Long = unlessCancelled {
        handle.deletePrefixKeepingLocks(prefix, allowAll, changing(timeout))
    }

    /** The same for text. */
    public suspend fun deletePrefixKeepingLocks(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long =
        deletePrefixKeepingLocks(prefix.utf8(), allowAll, timeout)

    /**
     * Deletes the keys with a prefix, except those of locks, elections and queues, and returns their number. It
     * is not atomic. The timeout applies to each page.
     *
     * An empty prefix fails with [DistkvException.InvalidArgument] unless `allowAll` is set.
     */
    public suspend fun deletePrefixKeepingLocksAndJobs(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): Long = unlessCancelled {
        handle.deletePrefixKeepingLocksAndJobs(prefix, allowAll, changing(timeout))
    }

    /** The same for text. */
    public suspend fun deletePrefixKeepingLocksAndJobs(
        prefix: String,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): Long =
        deletePrefixKeepingLocksAndJobs(prefix.utf8(), allowAll, timeout)

    /**
     * Keeps the keys that share `prefix` and their next `segments` segments in one partition. The prefix's last
     * byte separates segments: with "user/" and 1, everything under "user/7/" is a group. A scan, count, watch or
     * transaction within a group involves only its partition. The rule is permanent, and repeating it succeeds.
     * For administrators only.
     *
     * [DistkvException.InvalidArgument] if the prefix has keys, is reserved or overlaps another rule.
     */
    public suspend fun colocate(prefix: ByteArray, segments: Int = 1, timeout: Duration? = null): Unit = awaited {
        handle.colocate(prefix, segments.toLong(), changing(timeout))
    }

    /** The same for text. */
    public suspend fun colocate(prefix: String, segments: Int = 1, timeout: Duration? = null): Unit =
        colocate(prefix.utf8(), segments, timeout)

    /**
     * Returns the rules that `colocate()` has declared, oldest first.
     */
    public suspend fun colocations(timeout: Duration? = null): List<Colocation> = awaited {
        handle.colocations(changing(timeout))
    }

    /**
     * Adds a job to a queue, and returns its id. The job becomes ready after the delay. Queues need not be
     * created.
     *
     * [DistkvException.InvalidArgument] for a name that is empty, has a "/" or more than 200 bytes.
     */
    public suspend fun enqueue(
        queue: ByteArray,
        value: ByteArray,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = unlessCancelled {
        handle.enqueue(queue, value, delay.milliseconds(), changing(timeout))
    }

    /** The same for text. */
    public suspend fun enqueue(queue: String, value: String, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        enqueue(queue.utf8(), value.utf8(), delay, timeout)

    /**
     * Adds jobs to a queue atomically and in order, and returns their ids.
     *
     * [DistkvException.TooLarge] above 5,000 jobs or 16 MiB; otherwise it fails as `enqueue()` does.
     */
    public suspend fun enqueueMany(
        queue: ByteArray,
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> = unlessCancelled {
        handle.enqueueMany(queue, values.toList(), delay.milliseconds(), changing(timeout))
    }

    /** The same for text. */
    public suspend fun enqueueMany(
        queue: String,
        values: Iterable<String>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> =
        enqueueMany(queue.utf8(), values.map(String::utf8), delay, timeout)

    /**
     * Adds a job, unless the queue got one with the same `key` within that job's window. Returns the id of
     * either, so the call can be repeated after a timeout. The window starts when the job is added, and continues
     * after it is done.
     *
     * [DistkvException.InvalidArgument] for a key that is empty or above 1,024 bytes; otherwise it fails as
     * `enqueue()` does.
     */
    public suspend fun enqueueOnce(
        queue: ByteArray,
        value: ByteArray,
        key: ByteArray,
        window: Duration = 600.seconds,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = unlessCancelled {
        handle.enqueueOnce(queue, value, key, window.milliseconds(), delay.milliseconds(), changing(timeout))
    }

    /** The same for text. */
    public suspend fun enqueueOnce(
        queue: String,
        value: String,
        key: String,
        window: Duration = 600.seconds,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String =
        enqueueOnce(queue.utf8(), value.utf8(), key.utf8(), window, delay, timeout)

    /**
     * Lists the queues that have jobs, sorted by name. The timeout applies to each request.
     */
    public suspend fun queues(timeout: Duration? = null): List<QueueInfo> = awaited {
        handle.queues(changing(timeout))
    }

    /**
     * Counts the jobs of a queue, at a cost that does not depend on their number.
     */
    public suspend fun queueStats(queue: ByteArray, timeout: Duration? = null): QueueStats = awaited {
        handle.queueStats(queue, changing(timeout))
    }

    /** The same for text. */
    public suspend fun queueStats(queue: String, timeout: Duration? = null): QueueStats =
        queueStats(queue.utf8(), timeout)

    /**
     * Returns the oldest `limit` jobs of a queue's dead-letter list. [DistkvException.InvalidArgument] for a
     * limit above 1,000.
     */
    public suspend fun deadJobs(queue: ByteArray, limit: Int = 100, timeout: Duration? = null): List<DeadJob> = awaited {
        handle.deadJobs(queue, limit.toLong(), changing(timeout))
    }

    /** The same for text. */
    public suspend fun deadJobs(queue: String, limit: Int = 100, timeout: Duration? = null): List<DeadJob> =
        deadJobs(queue.utf8(), limit, timeout)

    /**
     * Moves a job from the dead-letter list to the end of its queue, with no attempts. Returns whether it was in
     * that list.
     */
    public suspend fun requeueJob(queue: ByteArray, id: String, timeout: Duration? = null): Boolean = unlessCancelled {
        handle.requeueJob(queue, id, changing(timeout))
    }

    /** The same for text. */
    public suspend fun requeueJob(queue: String, id: String, timeout: Duration? = null): Boolean =
        requeueJob(queue.utf8(), id, timeout)

    /**
     * Requeues all jobs of a queue's dead-letter list, oldest first, and returns their number. It is not atomic.
     */
    public suspend fun requeueDeadJobs(queue: ByteArray, timeout: Duration? = null): Long = unlessCancelled {
        handle.requeueDeadJobs(queue, changing(timeout))
    }

    /** The same for text. */
    public suspend fun requeueDeadJobs(queue: String, timeout: Duration? = null): Long =
        requeueDeadJobs(queue.utf8(), timeout)

    /**
     * Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed.
     */
    public suspend fun deleteJob(queue: ByteArray, id: String, timeout: Duration? = null): Boolean = unlessCancelled {
        handle.deleteJob(queue, id, changing(timeout))
    }

    /** The same for text. */
    public suspend fun deleteJob(queue: String, id: String, timeout: Duration? = null): Boolean =
        deleteJob(queue.utf8(), id, timeout)

    /**
     * Returns the status of the responding node and its cluster.
     */
    public suspend fun status(): Status = awaited {
        handle.status()
    }

    /**
     * Returns the members of the cluster, as the responding node sees them. A member's state is "up", "down",
     * "leaving" or "dead".
     */
    public suspend fun members(): List<Member> = awaited {
        handle.members()
    }

    /**
     * Returns the replicas and leaders per node and the moves in progress, as the responding node sees them.
     */
    public suspend fun ring(): Ring = awaited {
        handle.ring()
    }

    /**
     * Returns the rebalance plan, assuming that the given nodes join and those with the given ids leave. Changes
     * nothing. The first added node is called "new-1".
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] for a weight out of range,
     * or if no node would remain.
     */
    public suspend fun plan(
        withNodes: List<Newcomer> = emptyList(),
        withoutNodes: List<String> = emptyList(),
        timeout: Duration? = null,
    ): Plan = awaited {
        handle.plan(withNodes, withoutNodes, changing(timeout))
    }

    /**
     * Moves the replicas and the vote of this client's ephemeral node to other members, and waits up to the
     * node's drain timeout. Call it when the instance is told to stop. All calls keep working, and the node gets
     * no data until it is closed. In a shared store, any process may call it. Idempotent. After a timeout or a
     * cancellation, the drain continues.
     *
     * [DistkvException.InvalidArgument] for a thin client, or if the node is not ephemeral;
     * [DistkvException.Timeout], with the reason, if data remains; [DistkvException.Unavailable] if it is the
     * last member.
     */
    public suspend fun drain(): Unit = awaited {
        handle.drain()
    }

    /**
     * Decommissions the member with this id: its replicas move to other nodes, then it is removed. Returns once
     * the request is committed; `ring()` shows progress. Idempotent.
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] if no node would remain to
     * hold its replicas.
     */
    public suspend fun leave(node: String, timeout: Duration? = null): Unit = awaited {
        handle.leave(node, changing(timeout))
    }

    /**
     * Cancels the leave of the member with this id, so that it stays and gets its share of the replicas back.
     * Does nothing if it is not leaving.
     *
     * [DistkvException.NotFound] if it has already left.
     */
    public suspend fun cancelLeave(node: String, timeout: Duration? = null): Unit = awaited {
        handle.cancelLeave(node, changing(timeout))
    }

    /**
     * Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] if it is up, has the last
     * copy of any data, or is needed for a partition's quorum. `force` removes it anyway, and data that only it
     * holds is lost.
     */
    public suspend fun remove(node: String, force: Boolean = false, timeout: Duration? = null): Unit = awaited {
        handle.remove(node, force, changing(timeout))
    }

    /**
     * Transfers the leadership of a partition, counted from 0, to another replica. Returns once the request is
     * committed; the transfer follows once the target has caught up.
     *
     * [DistkvException.NotFound] if there is no such partition or the node does not hold it.
     */
    public suspend fun transfer(partition: Int, node: String, timeout: Duration? = null): Unit = awaited {
        handle.transfer(partition.toLong(), node, changing(timeout))
    }

    /**
     * Changes the given settings for rebalancing and dead node detection, and returns the resulting settings.
     * Their fields document the units.
     *
     * [DistkvException.InvalidArgument] for a setting out of range.
     */
    public suspend fun tune(
        movesPerNode: Int? = null,
        moveRate: Long? = null,
        paused: Boolean? = null,
        deadNodeTimeout: Duration? = null,
        maxDeadFraction: Double? = null,
        timeout: Duration? = null,
    ): Tuning = awaited {
        handle.tune(
            TuningChange(movesPerNode?.toLong(), moveRate, paused, deadNodeTimeout?.milliseconds(), maxDeadFraction),
            changing(timeout),
        )
    }

    /**
     * Returns the cluster's problems, one sentence each. The list is empty if the cluster is healthy: every
     * member answers and every replica is up to date. To get an error otherwise, call `requireHealthy`.
     */
    public suspend fun health(timeout: Duration? = null): List<String> = awaited {
        handle.health(changing(timeout))
    }

    /**
     * Succeeds only if the cluster is healthy: every member answers and every replica is up to date. Warnings do
     * not count.
     *
     * [DistkvException.Unavailable], with the problems in its message, if it is not.
     */
    public suspend fun requireHealthy(timeout: Duration? = null): Unit = awaited {
        handle.requireHealthy(changing(timeout))
    }

    /**
     * Returns the cluster's problems, and warnings of risks that do not make it unhealthy, such as an expiring
     * certificate. The cluster is healthy only if there are no problems.
     */
    public suspend fun healthReport(timeout: Duration? = null): HealthReport = awaited {
        handle.healthReport(changing(timeout))
    }

    /**
     * Returns the reasons why the member with this id must not be stopped now. The list is empty if it may be
     * stopped: every partition and the metadata group keep a quorum without it, and no two members depend on it
     * as their only relay. To get an error otherwise, call `requireOkToStop`.
     *
     * [DistkvException.NotFound] for an unknown id.
     */
    public suspend fun okToStop(node: String, timeout: Duration? = null): List<String> = awaited {
        handle.okToStop(node, changing(timeout))
    }

    /**
     * Succeeds only if the member with this id may be stopped now: every partition and the metadata group keep a
     * quorum without it, and no two members depend on it as their only relay.
     *
     * [DistkvException.Unavailable], with the reasons in its message, if it must not be stopped;
     * [DistkvException.NotFound] for an unknown id.
     */
    public suspend fun requireOkToStop(node: String, timeout: Duration? = null): Unit = awaited {
        handle.requireOkToStop(node, changing(timeout))
    }

    /**
     * Returns the cluster's feature level, and the highest level that each member supports. For administrators
     * only.
     */
    public suspend fun upgradeStatus(timeout: Duration? = null): UpgradeStatus = awaited {
        handle.upgradeStatus(changing(timeout))
    }

    /**
     * Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor
     * open the data. Calling it again changes nothing.
     *
     * [DistkvException.InvalidArgument] while a member runs an older version; [DistkvException.Unavailable] while
     * one is down.
     */
    public suspend fun finalizeUpgrade(timeout: Duration? = null): Unit = awaited {
        handle.finalizeUpgrade(changing(timeout))
    }

    /**
     * Creates a user without roles. Succeeds if it exists. Names of users and roles have 1 to 64 bytes of
     * letters, digits and "-_.@:".
     *
     * All changes to users, roles and tokens fail with [DistkvException.PermissionDenied] unless the caller is an
     * administrator, with [DistkvException.InvalidArgument] for a malformed or built-in name, and with
     * [DistkvException.TooLarge] at the limit of the policy's size.
     */
    public suspend fun addUser(user: String, timeout: Duration? = null): Unit = awaited {
        handle.addUser(user, changing(timeout))
    }

    /**
     * Removes a user and its tokens. [DistkvException.NotFound] if there is no such user.
     */
    public suspend fun removeUser(user: String, timeout: Duration? = null): Unit = awaited {
        handle.removeUser(user, changing(timeout))
    }

    /**
     * Creates a role without grants. Succeeds if it exists.
     */
    public suspend fun addRole(role: String, timeout: Duration? = null): Unit = awaited {
        handle.addRole(role, changing(timeout))
    }

    /**
     * Removes a role, from its users too. [DistkvException.NotFound] if there is no such role.
     */
    public suspend fun removeRole(role: String, timeout: Duration? = null): Unit = awaited {
        handle.removeRole(role, changing(timeout))
    }

    /**
     * Gives a role to a user. The built-in role "admin" allows everything. [DistkvException.NotFound] if either
     * does not exist.
     */
    public suspend fun grantRole(user: String, role: String, timeout: Duration? = null): Unit = awaited {
        handle.grantRole(user, role, changing(timeout))
    }

    /**
     * Takes a role from a user. [DistkvException.NotFound] if there is no such user, or it does not have the
     * role.
     */
    public suspend fun revokeRole(user: String, role: String, timeout: Duration? = null): Unit = awaited {
        handle.revokeRole(user, role, changing(timeout))
    }

    /**
     * Sets a role's permission on the keys with a prefix. An empty prefix covers all keys.
     * [DistkvException.NotFound] if there is no such role.
     */
    public suspend fun grantPrefix(
        role: String,
        prefix: ByteArray,
        permission: Permission,
        timeout: Duration? = null,
    ): Unit = awaited {
        handle.grantPrefix(role, prefix, permission, changing(timeout))
    }

    /** The same for text. */
    public suspend fun grantPrefix(role: String, prefix: String, permission: Permission, timeout: Duration? = null): Unit =
        grantPrefix(role, prefix.utf8(), permission, timeout)

    /**
     * Removes a role's grant on exactly this prefix. [DistkvException.NotFound] if there is no such role or
     * grant.
     */
    public suspend fun revokePrefix(role: String, prefix: ByteArray, timeout: Duration? = null): Unit = awaited {
        handle.revokePrefix(role, prefix, changing(timeout))
    }

    /** The same for text. */
    public suspend fun revokePrefix(role: String, prefix: String, timeout: Duration? = null): Unit =
        revokePrefix(role, prefix.utf8(), timeout)

    /**
     * Returns a new token for a user. Only its hash is stored, so it cannot be shown again.
     * [DistkvException.NotFound] if there is no such user.
     */
    public suspend fun createToken(user: String, timeout: Duration? = null): String = awaited {
        handle.createToken(user, changing(timeout))
    }

    /**
     * Revokes the token "dkv_ID_SECRET", given its ID from `accessList` or the whole token.
     * [DistkvException.NotFound] if there is no such token.
     */
    public suspend fun revokeToken(id: String, timeout: Duration? = null): Unit = awaited {
        handle.revokeToken(id, changing(timeout))
    }

    /**
     * Returns all users and roles. Tokens are listed by id. For administrators only.
     */
    public suspend fun accessList(timeout: Duration? = null): AccessList = awaited {
        handle.accessList(changing(timeout))
    }
    // END GENERATED

    /**
     * Closes the client, and the node if [open] created it: calls in flight throw [DistkvException.Cancelled], later
     * ones [DistkvException.Closed]. Blocks until then. Closing twice is not an error.
     */
    override fun close() {
        try {
            native { handle.shutdown() }
        } finally {
            Running.remove(this)
        }
    }

    public companion object : ClientFactories() {
        internal val TIMEOUT = 5.seconds

        /**
         * Connects to a cluster through any of its members; the client finds the others itself.
         *
         * @param endpoints `HOST:PORT` of members, separated by commas, or a location: a URL such as
         * `distkv://HOST:PORT,HOST:PORT?tls_dir=DIR&token=T`, or a directory that starts with `/` or `./`, which is opened
         * as by [openShared].
         * @param timeout the timeout for connecting, and the default timeout of calls.
         * @param settings any other client option by name, with its value as text.
         */
        public suspend fun connect(
            endpoints: String,
            timeout: Duration = TIMEOUT,
            settings: Map<String, String> = emptyMap(),
        ): Client {
            val options = ClientOptions(timeout.milliseconds(), settings)
            // The client of a directory may run its node.
            return Running.add<Client>(hasNode = { it.handle.isSharedStore() }) {
                val handle = acquired { ClientHandle.connect(endpoints, options, it) }
                val overriding = handle.defaultTimeoutMs().takeIf { it != timeout.milliseconds() }
                Client(handle, overriding?.milliseconds ?: timeout)
            }
        }

        /** Opens a store in a directory: starts a node in this process, and returns a client of it. */
        public suspend fun open(dataDir: String): Client = open(dataDir, emptyMap())

        /** The same with node options by name. */
        public suspend fun open(dataDir: String, settings: Map<String, String>): Client =
            Running.add { Client(acquired { ClientHandle.open(dataDir, settings, it) }) }
    }
}
