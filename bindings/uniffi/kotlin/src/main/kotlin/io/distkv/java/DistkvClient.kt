package io.distkv.java

import io.distkv.BackupInfo
import io.distkv.Change
import io.distkv.Changed
import io.distkv.Check
import io.distkv.Client
import io.distkv.DistkvException
import io.distkv.Entry
import io.distkv.Item
import io.distkv.LeaseId
import io.distkv.Permission
import io.distkv.utf8
import kotlinx.coroutines.future.await
import java.nio.file.Path
import java.time.Duration
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionStage
import java.util.function.Consumer
import java.util.function.Function
import java.util.function.UnaryOperator
import java.util.stream.Stream
import kotlin.time.toJavaDuration
import kotlin.time.toKotlinDuration

/**
 * The Java form of [Client], which documents the options and limits. It is thread-safe. Text is encoded as UTF-8.
 *
 * A blocking method throws [DistkvException]. If its thread is interrupted, it cancels the call, leaves the interrupt status set
 * and throws [DistkvException.Cancelled]. A method whose name ends in `Async` returns a future, and cancelling that cancels the
 * call. A cancelled write may still take effect.
 *
 * @constructor Wraps a Kotlin client. Closing either closes both.
 */
public class DistkvClient(private val client: Client) : AutoCloseable {
    /** The timeout of calls that set none. */
    public val timeout: Duration get() = client.timeout.toJavaDuration()

    /** Streams the keys with a prefix in byte order, and fetches pages on demand. Closing the stream is optional. */
    @JvmOverloads
    public fun scan(prefix: ByteArray, options: ScanOptions = ScanOptions()): Stream<Item> =
        Scan(client, prefix, options).stream()

    /** The same for text. */
    @JvmOverloads
    public fun scan(prefix: String, options: ScanOptions = ScanOptions()): Stream<Item> = scan(prefix.utf8(), options)

    /** Passes each item of a [scan] to [action], one at a time and in order. */
    @JvmOverloads
    public fun scanAsync(
        prefix: ByteArray,
        action: Consumer<in Item>,
        options: ScanOptions = ScanOptions(),
    ): CompletableFuture<Void?> = future {
        Scan(client, prefix, options).forEach(action)
        null
    }

    /** The same for text. */
    @JvmOverloads
    public fun scanAsync(
        prefix: String,
        action: Consumer<in Item>,
        options: ScanOptions = ScanOptions(),
    ): CompletableFuture<Void?> = future {
        Scan(client, prefix.utf8(), options).forEach(action)
        null
    }

    /**
     * Runs [body] on this thread in a strictly serializable transaction, commits and returns its result. It runs again after a
     * conflict. If it throws, nothing is committed.
     *
     * @param timeout covers all attempts.
     */
    @JvmOverloads
    public fun <T> transact(body: Function<DistkvTransaction, out T>, timeout: Duration? = null): T = blocking {
        client.transact(timeout?.toKotlinDuration()) { DistkvTransaction(it).execute { tx -> callback { body.apply(tx) } } }
    }

    /** [transact] for a function without a result. */
    @JvmOverloads
    public fun runTransaction(body: Consumer<DistkvTransaction>, timeout: Duration? = null): Unit =
        transact({ body.accept(it) }, timeout)

    /** [transact] as a future. It commits when the stage that [body] returns has completed. */
    @JvmOverloads
    public fun <T> transactAsync(
        body: Function<DistkvTransaction, out CompletionStage<T>>,
        timeout: Duration? = null,
    ): CompletableFuture<T> = future {
        client.transact(timeout?.toKotlinDuration()) {
            DistkvTransaction(it).execute { tx ->
                val stage: CompletionStage<T>? = callback { body.apply(tx) }
                if (stage == null) throw NullPointerException("the function of transactAsync returned null instead of a stage")
                // Cancellation reaches only the copy, because others may wait for the stage too.
                stage.toCompletableFuture().thenApply { it }.await()
            }
        }
    }

    /** Returns the queue with this name, without a network call. Queues need not be created. */
    public fun queue(name: ByteArray): DistkvQueue = DistkvQueue(client.queue(name))

    /** The same for text. */
    public fun queue(name: String): DistkvQueue = queue(name.utf8())

    /** Like [DistkvQueue.startWorker] for 1 to 64 queues, with a handler for each name. They share the concurrency. */
    @JvmOverloads
    public fun startWorker(handlers: Map<String, DistkvJobHandler>, options: WorkerOptions = WorkerOptions()): DistkvWorker =
        client.startWorker(handlers, options)

    /** Like [startWorker], but blocks until the JVM shuts down. An interrupt is [DistkvWorker.stopNow]. */
    @JvmOverloads
    public fun work(handlers: Map<String, DistkvJobHandler>, options: WorkerOptions = WorkerOptions()): Unit = blocking {
        startWorker(handlers, options).awaitOrStop()
    }

    /** [work] as a future. */
    @JvmOverloads
    public fun workAsync(
        handlers: Map<String, DistkvJobHandler>,
        options: WorkerOptions = WorkerOptions(),
    ): CompletableFuture<Void?> = future {
        startWorker(handlers, options).awaitOrStop()
        null
    }

    /** Closes the client, and its node if [open] started that. It is idempotent and ignores interrupts. */
    override fun close(): Unit = client.close()

    /** [close] as a future. */
    public fun closeAsync(): CompletableFuture<Void?> = closing(this)

    // BEGIN GENERATED: java_client

    /** Returns a key's value, or `null` if it is absent. */
    @JvmOverloads
    public fun get(key: ByteArray, options: ReadOptions = ReadOptions()): ByteArray? = blocking {
        client.get(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [get] as a future. */
    @JvmOverloads
    public fun getAsync(key: ByteArray, options: ReadOptions = ReadOptions()): CompletableFuture<ByteArray?> = future {
        client.get(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun get(key: String, options: ReadOptions = ReadOptions()): ByteArray? = blocking {
        client.get(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [get] as a future. */
    @JvmOverloads
    public fun getAsync(key: String, options: ReadOptions = ReadOptions()): CompletableFuture<ByteArray?> = future {
        client.get(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** Like [get], but decodes the value as UTF-8. */
    @JvmOverloads
    public fun getString(key: ByteArray, options: ReadOptions = ReadOptions()): String? = blocking {
        client.getString(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getString] as a future. */
    @JvmOverloads
    public fun getStringAsync(key: ByteArray, options: ReadOptions = ReadOptions()): CompletableFuture<String?> = future {
        client.getString(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun getString(key: String, options: ReadOptions = ReadOptions()): String? = blocking {
        client.getString(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getString] as a future. */
    @JvmOverloads
    public fun getStringAsync(key: String, options: ReadOptions = ReadOptions()): CompletableFuture<String?> = future {
        client.getString(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** Returns a key's value and revision, or `null` if it is absent. */
    @JvmOverloads
    public fun getEntry(key: ByteArray, options: ReadOptions = ReadOptions()): Entry? = blocking {
        client.getEntry(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getEntry] as a future. */
    @JvmOverloads
    public fun getEntryAsync(key: ByteArray, options: ReadOptions = ReadOptions()): CompletableFuture<Entry?> = future {
        client.getEntry(
            key = key,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun getEntry(key: String, options: ReadOptions = ReadOptions()): Entry? = blocking {
        client.getEntry(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getEntry] as a future. */
    @JvmOverloads
    public fun getEntryAsync(key: String, options: ReadOptions = ReadOptions()): CompletableFuture<Entry?> = future {
        client.getEntry(
            key = key.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** Sets a key's value and returns the new revision. [DistkvException.Conflict] if a condition fails. */
    @JvmOverloads
    public fun put(key: ByteArray, value: ByteArray, options: PutOptions = PutOptions()): Long = blocking {
        client.put(
            key = key,
            value = value,
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** [put] as a future. */
    @JvmOverloads
    public fun putAsync(key: ByteArray, value: ByteArray, options: PutOptions = PutOptions()): CompletableFuture<Long> = future {
        client.put(
            key = key,
            value = value,
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun put(key: String, value: ByteArray, options: PutOptions = PutOptions()): Long = blocking {
        client.put(
            key = key.utf8(),
            value = value,
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** [put] as a future. */
    @JvmOverloads
    public fun putAsync(key: String, value: ByteArray, options: PutOptions = PutOptions()): CompletableFuture<Long> = future {
        client.put(
            key = key.utf8(),
            value = value,
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun put(key: String, value: String, options: PutOptions = PutOptions()): Long = blocking {
        client.put(
            key = key.utf8(),
            value = value.utf8(),
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** [put] as a future. */
    @JvmOverloads
    public fun putAsync(key: String, value: String, options: PutOptions = PutOptions()): CompletableFuture<Long> = future {
        client.put(
            key = key.utf8(),
            value = value.utf8(),
            ifRevision = options.values.ifRevision,
            ifAbsent = options.values.ifAbsent,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** Deletes a key and returns whether it existed. */
    @JvmOverloads
    public fun delete(key: ByteArray, options: DeleteOptions = DeleteOptions()): Boolean = blocking {
        client.delete(
            key = key,
            ifRevision = options.values.ifRevision,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** [delete] as a future. */
    @JvmOverloads
    public fun deleteAsync(key: ByteArray, options: DeleteOptions = DeleteOptions()): CompletableFuture<Boolean> = future {
        client.delete(
            key = key,
            ifRevision = options.values.ifRevision,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun delete(key: String, options: DeleteOptions = DeleteOptions()): Boolean = blocking {
        client.delete(
            key = key.utf8(),
            ifRevision = options.values.ifRevision,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /** [delete] as a future. */
    @JvmOverloads
    public fun deleteAsync(key: String, options: DeleteOptions = DeleteOptions()): CompletableFuture<Boolean> = future {
        client.delete(
            key = key.utf8(),
            ifRevision = options.values.ifRevision,
            fence = options.values.fence,
            timeout = options.values.timeout,
        )
    }

    /**
     * Atomically replaces a value with the result of [change], which gets `null` for an absent key and may run
     * several times. Returns the new revision, or `null` if [change] returned `null` to leave the key as it is.
     */
    @JvmOverloads
    public fun update(key: ByteArray, change: UnaryOperator<ByteArray?>, options: UpdateOptions = UpdateOptions()): Long? =
        blocking {
            client.updateWith(
                key = key,
                change = change,
                ttl = options.values.ttl,
                keepTtl = options.values.keepTtl,
                timeout = options.values.timeout,
            )
        }

    /** [update] as a future. */
    @JvmOverloads
    public fun updateAsync(
        key: ByteArray,
        change: UnaryOperator<ByteArray?>,
        options: UpdateOptions = UpdateOptions(),
    ): CompletableFuture<Long?> = future {
        client.updateWith(
            key = key,
            change = change,
            ttl = options.values.ttl,
            keepTtl = options.values.keepTtl,
            timeout = options.values.timeout,
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun update(key: String, change: UnaryOperator<ByteArray?>, options: UpdateOptions = UpdateOptions()): Long? =
        blocking {
            client.updateWith(
                key = key.utf8(),
                change = change,
                ttl = options.values.ttl,
                keepTtl = options.values.keepTtl,
                timeout = options.values.timeout,
            )
        }

    /** [update] as a future. */
    @JvmOverloads
    public fun updateAsync(
        key: String,
        change: UnaryOperator<ByteArray?>,
        options: UpdateOptions = UpdateOptions(),
    ): CompletableFuture<Long?> = future {
        client.updateWith(
            key = key.utf8(),
            change = change,
            ttl = options.values.ttl,
            keepTtl = options.values.keepTtl,
            timeout = options.values.timeout,
        )
    }

    /** Returns each key's value, or `null` where it is absent. */
    @JvmOverloads
    public fun getMany(keys: Collection<String>, options: GetManyOptions = GetManyOptions()): List<ByteArray?> = blocking {
        client.getMany(
            keys = keys,
            byPartition = options.values.byPartition,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getMany] as a future. */
    @JvmOverloads
    public fun getManyAsync(
        keys: Collection<String>,
        options: GetManyOptions = GetManyOptions(),
    ): CompletableFuture<List<ByteArray?>> = future {
        client.getMany(
            keys = keys,
            byPartition = options.values.byPartition,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** Returns each key's value, or `null` where it is absent. */
    @JvmOverloads
    public fun getMany(keys: Iterable<ByteArray>, options: GetManyOptions = GetManyOptions()): List<ByteArray?> = blocking {
        client.getMany(
            keys = keys,
            byPartition = options.values.byPartition,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [getMany] as a future. */
    @JvmOverloads
    public fun getManyAsync(
        keys: Iterable<ByteArray>,
        options: GetManyOptions = GetManyOptions(),
    ): CompletableFuture<List<ByteArray?>> = future {
        client.getMany(
            keys = keys,
            byPartition = options.values.byPartition,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** Like [batch] for puts. Returns the revisions in iteration order. */
    @JvmOverloads
    public fun putMany(entries: Map<String, ByteArray>, options: PutManyOptions = PutManyOptions()): List<Long> = blocking {
        client.putEntries(
            entries = entries,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            byPartition = options.values.byPartition,
            timeout = options.values.timeout,
        )
    }

    /** [putMany] as a future. */
    @JvmOverloads
    public fun putManyAsync(
        entries: Map<String, ByteArray>,
        options: PutManyOptions = PutManyOptions(),
    ): CompletableFuture<List<Long>> = future {
        client.putEntries(
            entries = entries,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            byPartition = options.values.byPartition,
            timeout = options.values.timeout,
        )
    }

    /** Like [batch] for puts. Returns the revisions in iteration order. */
    @JvmOverloads
    public fun putMany(
        entries: Iterable<Map.Entry<ByteArray, ByteArray>>,
        options: PutManyOptions = PutManyOptions(),
    ): List<Long> = blocking {
        client.putEntries(
            entries = entries,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            byPartition = options.values.byPartition,
            timeout = options.values.timeout,
        )
    }

    /** [putMany] as a future. */
    @JvmOverloads
    public fun putManyAsync(
        entries: Iterable<Map.Entry<ByteArray, ByteArray>>,
        options: PutManyOptions = PutManyOptions(),
    ): CompletableFuture<List<Long>> = future {
        client.putEntries(
            entries = entries,
            ttl = options.values.ttl,
            lease = options.values.lease,
            keepTtl = options.values.keepTtl,
            byPartition = options.values.byPartition,
            timeout = options.values.timeout,
        )
    }

    /** Applies all changes or none. If some fail by partition, see [DistkvException.failures]. */
    @JvmOverloads
    public fun batch(changes: Iterable<Change>, options: BatchOptions = BatchOptions()): List<Changed> = blocking {
        client.batch(changes = changes, byPartition = options.values.byPartition, timeout = options.values.timeout)
    }

    /** [batch] as a future. */
    @JvmOverloads
    public fun batchAsync(changes: Iterable<Change>, options: BatchOptions = BatchOptions()): CompletableFuture<List<Changed>> =
        future {
            client.batch(changes = changes, byPartition = options.values.byPartition, timeout = options.values.timeout)
        }

    /** Applies all writes atomically if all checks hold; otherwise [DistkvException.Conflict]. */
    @JvmOverloads
    public fun commit(
        checks: Iterable<Check>,
        writes: Iterable<Change>,
        options: CommitOptions = CommitOptions(),
    ): List<Changed> = blocking {
        client.commit(checks = checks, writes = writes, fence = options.values.fence, timeout = options.values.timeout)
    }

    /** [commit] as a future. */
    @JvmOverloads
    public fun commitAsync(
        checks: Iterable<Check>,
        writes: Iterable<Change>,
        options: CommitOptions = CommitOptions(),
    ): CompletableFuture<List<Changed>> = future {
        client.commit(checks = checks, writes = writes, fence = options.values.fence, timeout = options.values.timeout)
    }

    /** Returns the state of all keys at one instant during this call. */
    @JvmOverloads
    public fun snapshot(timeout: Duration? = null): DistkvSnapshot = blocking {
        client.snapshot(timeout = timeout?.toKotlinDuration()).let(::DistkvSnapshot)
    }

    /** [snapshot] as a future. */
    @JvmOverloads
    public fun snapshotAsync(timeout: Duration? = null): CompletableFuture<DistkvSnapshot> = acquiring {
        client.snapshot(timeout = timeout?.toKotlinDuration()).let(::DistkvSnapshot)
    }

    /** Returns a key's expiry, or `null` if the key is absent. */
    @JvmOverloads
    public fun ttl(key: ByteArray, timeout: Duration? = null): KeyTtl? = blocking {
        client.ttl(key = key, timeout = timeout?.toKotlinDuration())?.let(::KeyTtl)
    }

    /** [ttl] as a future. */
    @JvmOverloads
    public fun ttlAsync(key: ByteArray, timeout: Duration? = null): CompletableFuture<KeyTtl?> = future {
        client.ttl(key = key, timeout = timeout?.toKotlinDuration())?.let(::KeyTtl)
    }

    /** The same for text. */
    @JvmOverloads
    public fun ttl(key: String, timeout: Duration? = null): KeyTtl? = blocking {
        client.ttl(key = key.utf8(), timeout = timeout?.toKotlinDuration())?.let(::KeyTtl)
    }

    /** [ttl] as a future. */
    @JvmOverloads
    public fun ttlAsync(key: String, timeout: Duration? = null): CompletableFuture<KeyTtl?> = future {
        client.ttl(key = key.utf8(), timeout = timeout?.toKotlinDuration())?.let(::KeyTtl)
    }

    /** Restarts a key's TTL, or removes it if [ttl] is `null`. Returns whether the key exists. */
    @JvmOverloads
    public fun setTtl(key: ByteArray, ttl: Duration?, options: SetTtlOptions = SetTtlOptions()): Boolean = blocking {
        client.setTtl(
            key = key,
            ttl = ttl?.toKotlinDuration(),
            ifRevision = options.values.ifRevision,
            timeout = options.values.timeout,
        )
    }

    /** [setTtl] as a future. */
    @JvmOverloads
    public fun setTtlAsync(key: ByteArray, ttl: Duration?, options: SetTtlOptions = SetTtlOptions()): CompletableFuture<Boolean> =
        future {
            client.setTtl(
                key = key,
                ttl = ttl?.toKotlinDuration(),
                ifRevision = options.values.ifRevision,
                timeout = options.values.timeout,
            )
        }

    /** The same for text. */
    @JvmOverloads
    public fun setTtl(key: String, ttl: Duration?, options: SetTtlOptions = SetTtlOptions()): Boolean = blocking {
        client.setTtl(
            key = key.utf8(),
            ttl = ttl?.toKotlinDuration(),
            ifRevision = options.values.ifRevision,
            timeout = options.values.timeout,
        )
    }

    /** [setTtl] as a future. */
    @JvmOverloads
    public fun setTtlAsync(key: String, ttl: Duration?, options: SetTtlOptions = SetTtlOptions()): CompletableFuture<Boolean> =
        future {
            client.setTtl(
                key = key.utf8(),
                ttl = ttl?.toKotlinDuration(),
                ifRevision = options.values.ifRevision,
                timeout = options.values.timeout,
            )
        }

    /** Starts to watch one key. */
    @JvmOverloads
    public fun watch(key: ByteArray, options: WatchOptions = WatchOptions()): DistkvWatch = blocking {
        client.watch(
            key = key,
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** [watch] as a future. */
    @JvmOverloads
    public fun watchAsync(key: ByteArray, options: WatchOptions = WatchOptions()): CompletableFuture<DistkvWatch> = acquiring {
        client.watch(
            key = key,
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** The same for text. */
    @JvmOverloads
    public fun watch(key: String, options: WatchOptions = WatchOptions()): DistkvWatch = blocking {
        client.watch(
            key = key.utf8(),
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** [watch] as a future. */
    @JvmOverloads
    public fun watchAsync(key: String, options: WatchOptions = WatchOptions()): CompletableFuture<DistkvWatch> = acquiring {
        client.watch(
            key = key.utf8(),
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** Starts to watch the keys with a prefix. */
    @JvmOverloads
    public fun watchPrefix(prefix: ByteArray, options: WatchOptions = WatchOptions()): DistkvWatch = blocking {
        client.watch(
            prefix = prefix,
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** [watchPrefix] as a future. */
    @JvmOverloads
    public fun watchPrefixAsync(prefix: ByteArray, options: WatchOptions = WatchOptions()): CompletableFuture<DistkvWatch> =
        acquiring {
            client.watch(
                prefix = prefix,
                initial = options.values.initial,
                markSynced = options.values.markSynced,
                cursor = options.values.cursor,
                timeout = options.values.timeout,
            ).let(::DistkvWatch)
        }

    /** The same for text. */
    @JvmOverloads
    public fun watchPrefix(prefix: String, options: WatchOptions = WatchOptions()): DistkvWatch = blocking {
        client.watch(
            prefix = prefix.utf8(),
            initial = options.values.initial,
            markSynced = options.values.markSynced,
            cursor = options.values.cursor,
            timeout = options.values.timeout,
        ).let(::DistkvWatch)
    }

    /** [watchPrefix] as a future. */
    @JvmOverloads
    public fun watchPrefixAsync(prefix: String, options: WatchOptions = WatchOptions()): CompletableFuture<DistkvWatch> =
        acquiring {
            client.watch(
                prefix = prefix.utf8(),
                initial = options.values.initial,
                markSynced = options.values.markSynced,
                cursor = options.values.cursor,
                timeout = options.values.timeout,
            ).let(::DistkvWatch)
        }

    /** Grants a lease. */
    @JvmOverloads
    public fun lease(options: LeaseOptions = LeaseOptions()): DistkvLease = blocking {
        client.lease(
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            timeout = options.values.timeout,
        ).let(::DistkvLease)
    }

    /** [lease] as a future. */
    @JvmOverloads
    public fun leaseAsync(options: LeaseOptions = LeaseOptions()): CompletableFuture<DistkvLease> = acquiring {
        client.lease(
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            timeout = options.values.timeout,
        ).let(::DistkvLease)
    }

    /** Ends a lease of any process and deletes its keys. */
    @JvmOverloads
    public fun revokeLease(id: LeaseId, timeout: Duration? = null): Unit = blocking {
        client.revokeLease(id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [revokeLease] as a future. */
    @JvmOverloads
    public fun revokeLeaseAsync(id: LeaseId, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.revokeLease(id = id, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Waits for a lock, which is not reentrant. [DistkvException.Conflict] after `maxWait`, if that is set. */
    @JvmOverloads
    public fun lock(name: ByteArray, options: LockOptions = LockOptions()): DistkvLock = blocking {
        client.lock(
            name = name,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
            label = options.values.label,
        ).let(::DistkvLock)
    }

    /** [lock] as a future. */
    @JvmOverloads
    public fun lockAsync(name: ByteArray, options: LockOptions = LockOptions()): CompletableFuture<DistkvLock> = acquiring {
        client.lock(
            name = name,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
            label = options.values.label,
        ).let(::DistkvLock)
    }

    /** The same for text. */
    @JvmOverloads
    public fun lock(name: String, options: LockOptions = LockOptions()): DistkvLock = blocking {
        client.lock(
            name = name.utf8(),
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
            label = options.values.label,
        ).let(::DistkvLock)
    }

    /** [lock] as a future. */
    @JvmOverloads
    public fun lockAsync(name: String, options: LockOptions = LockOptions()): CompletableFuture<DistkvLock> = acquiring {
        client.lock(
            name = name.utf8(),
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
            label = options.values.label,
        ).let(::DistkvLock)
    }

    /** Acquires a lock, or returns `null` if it is held. */
    @JvmOverloads
    public fun tryLock(name: ByteArray, options: TryLockOptions = TryLockOptions()): DistkvLock? = blocking {
        client.tryLock(
            name = name,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            label = options.values.label,
        )?.let(::DistkvLock)
    }

    /** [tryLock] as a future. */
    @JvmOverloads
    public fun tryLockAsync(name: ByteArray, options: TryLockOptions = TryLockOptions()): CompletableFuture<DistkvLock?> =
        acquiring {
            client.tryLock(
                name = name,
                ttl = options.values.ttl,
                manualRenewal = options.values.manualRenewal,
                label = options.values.label,
            )?.let(::DistkvLock)
        }

    /** The same for text. */
    @JvmOverloads
    public fun tryLock(name: String, options: TryLockOptions = TryLockOptions()): DistkvLock? = blocking {
        client.tryLock(
            name = name.utf8(),
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            label = options.values.label,
        )?.let(::DistkvLock)
    }

    /** [tryLock] as a future. */
    @JvmOverloads
    public fun tryLockAsync(name: String, options: TryLockOptions = TryLockOptions()): CompletableFuture<DistkvLock?> =
        acquiring {
            client.tryLock(
                name = name.utf8(),
                ttl = options.values.ttl,
                manualRenewal = options.values.manualRenewal,
                label = options.values.label,
            )?.let(::DistkvLock)
        }

    /** Waits until elected, and publishes [value] as the leader's. Closing the lock resigns. */
    @JvmOverloads
    public fun campaign(name: ByteArray, value: ByteArray, options: CampaignOptions = CampaignOptions()): DistkvLock = blocking {
        client.campaign(
            name = name,
            value = value,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** [campaign] as a future. */
    @JvmOverloads
    public fun campaignAsync(
        name: ByteArray,
        value: ByteArray,
        options: CampaignOptions = CampaignOptions(),
    ): CompletableFuture<DistkvLock> = acquiring {
        client.campaign(
            name = name,
            value = value,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** The same for text. */
    @JvmOverloads
    public fun campaign(name: String, value: ByteArray, options: CampaignOptions = CampaignOptions()): DistkvLock = blocking {
        client.campaign(
            name = name.utf8(),
            value = value,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** [campaign] as a future. */
    @JvmOverloads
    public fun campaignAsync(
        name: String,
        value: ByteArray,
        options: CampaignOptions = CampaignOptions(),
    ): CompletableFuture<DistkvLock> = acquiring {
        client.campaign(
            name = name.utf8(),
            value = value,
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** The same for text. */
    @JvmOverloads
    public fun campaign(name: String, value: String, options: CampaignOptions = CampaignOptions()): DistkvLock = blocking {
        client.campaign(
            name = name.utf8(),
            value = value.utf8(),
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** [campaign] as a future. */
    @JvmOverloads
    public fun campaignAsync(
        name: String,
        value: String,
        options: CampaignOptions = CampaignOptions(),
    ): CompletableFuture<DistkvLock> = acquiring {
        client.campaign(
            name = name.utf8(),
            value = value.utf8(),
            ttl = options.values.ttl,
            manualRenewal = options.values.manualRenewal,
            wait = options.values.wait,
        ).let(::DistkvLock)
    }

    /** Returns the leader's value, with its token as the revision, or `null` if there is no leader. */
    @JvmOverloads
    public fun leader(name: ByteArray, timeout: Duration? = null): Entry? = blocking {
        client.leader(name = name, timeout = timeout?.toKotlinDuration())
    }

    /** [leader] as a future. */
    @JvmOverloads
    public fun leaderAsync(name: ByteArray, timeout: Duration? = null): CompletableFuture<Entry?> = future {
        client.leader(name = name, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun leader(name: String, timeout: Duration? = null): Entry? = blocking {
        client.leader(name = name.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [leader] as a future. */
    @JvmOverloads
    public fun leaderAsync(name: String, timeout: Duration? = null): CompletableFuture<Entry?> = future {
        client.leader(name = name.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** Watches an election's leader. A `null` value means none. */
    @JvmOverloads
    public fun observe(name: ByteArray, timeout: Duration? = null): DistkvWatch = blocking {
        client.observe(name = name, timeout = timeout?.toKotlinDuration()).let(::DistkvWatch)
    }

    /** [observe] as a future. */
    @JvmOverloads
    public fun observeAsync(name: ByteArray, timeout: Duration? = null): CompletableFuture<DistkvWatch> = acquiring {
        client.observe(name = name, timeout = timeout?.toKotlinDuration()).let(::DistkvWatch)
    }

    /** The same for text. */
    @JvmOverloads
    public fun observe(name: String, timeout: Duration? = null): DistkvWatch = blocking {
        client.observe(name = name.utf8(), timeout = timeout?.toKotlinDuration()).let(::DistkvWatch)
    }

    /** [observe] as a future. */
    @JvmOverloads
    public fun observeAsync(name: String, timeout: Duration? = null): CompletableFuture<DistkvWatch> = acquiring {
        client.observe(name = name.utf8(), timeout = timeout?.toKotlinDuration()).let(::DistkvWatch)
    }

    /** Writes a backup of the whole cluster at one instant. */
    @JvmOverloads
    public fun backup(path: Path, options: BackupOptions = BackupOptions()): BackupInfo = blocking {
        client.backup(path = path.toString(), rate = options.values.rate, timeout = options.values.timeout)
    }

    /** [backup] as a future. */
    @JvmOverloads
    public fun backupAsync(path: Path, options: BackupOptions = BackupOptions()): CompletableFuture<BackupInfo> = future {
        client.backup(path = path.toString(), rate = options.values.rate, timeout = options.values.timeout)
    }

    /** Restores a backup into this cluster, which must never have been written to. */
    @JvmOverloads
    public fun restore(path: Path, revisionFloor: Long = 0, timeout: Duration? = null, keepTokens: Boolean? = null): BackupInfo =
        blocking {
            client.restore(
                path = path.toString(),
                revisionFloor = revisionFloor,
                timeout = timeout?.toKotlinDuration(),
                keepTokens = keepTokens,
            )
        }

    /** [restore] as a future. */
    @JvmOverloads
    public fun restoreAsync(
        path: Path,
        revisionFloor: Long = 0,
        timeout: Duration? = null,
        keepTokens: Boolean? = null,
    ): CompletableFuture<BackupInfo> = future {
        client.restore(
            path = path.toString(),
            revisionFloor = revisionFloor,
            timeout = timeout?.toKotlinDuration(),
            keepTokens = keepTokens,
        )
    }

    /**
     * Atomically adds `by`, which may be negative, to a signed 64-bit integer stored as decimal text, and returns
     * the new value. An absent key counts as 0.
     *
     * By default the key keeps its TTL or lease. A TTL that is given is set only if the key has no expiry yet, so
     * later increments do not extend it.
     *
     * [DistkvException.InvalidArgument] if the value is not such an integer or the sum overflows.
     */
    @JvmOverloads
    public fun increment(key: ByteArray, by: Long = 1, options: UpdateOptions = UpdateOptions()): Long = blocking {
        client.increment(
            key = key,
            by = by,
            ttl = options.values.ttl,
            keepTtl = options.values.keepTtl,
            timeout = options.values.timeout,
        )
    }

    /** [increment] as a future. */
    @JvmOverloads
    public fun incrementAsync(key: ByteArray, by: Long = 1, options: UpdateOptions = UpdateOptions()): CompletableFuture<Long> =
        future {
            client.increment(
                key = key,
                by = by,
                ttl = options.values.ttl,
                keepTtl = options.values.keepTtl,
                timeout = options.values.timeout,
            )
        }

    /** The same for text. */
    @JvmOverloads
    public fun increment(key: String, by: Long = 1, options: UpdateOptions = UpdateOptions()): Long = blocking {
        client.increment(
            key = key.utf8(),
            by = by,
            ttl = options.values.ttl,
            keepTtl = options.values.keepTtl,
            timeout = options.values.timeout,
        )
    }

    /** [increment] as a future. */
    @JvmOverloads
    public fun incrementAsync(key: String, by: Long = 1, options: UpdateOptions = UpdateOptions()): CompletableFuture<Long> =
        future {
            client.increment(
                key = key.utf8(),
                by = by,
                ttl = options.values.ttl,
                keepTtl = options.values.keepTtl,
                timeout = options.values.timeout,
            )
        }

    /**
     * Returns the number of keys with a prefix; with an empty one, of all keys. Like a scan, it does not read
     * from a single point in time, and the timeout applies to each page.
     */
    @JvmOverloads
    public fun count(prefix: ByteArray = ByteArray(0), options: ReadOptions = ReadOptions()): Long = blocking {
        client.count(
            prefix = prefix,
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [count] as a future. */
    @JvmOverloads
    public fun countAsync(prefix: ByteArray = ByteArray(0), options: ReadOptions = ReadOptions()): CompletableFuture<Long> =
        future {
            client.count(
                prefix = prefix,
                consistency = options.values.consistency,
                prefer = options.values.prefer,
                timeout = options.values.timeout,
            )
        }

    /** The same for text. */
    @JvmOverloads
    public fun count(prefix: String, options: ReadOptions = ReadOptions()): Long = blocking {
        client.count(
            prefix = prefix.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /** [count] as a future. */
    @JvmOverloads
    public fun countAsync(prefix: String, options: ReadOptions = ReadOptions()): CompletableFuture<Long> = future {
        client.count(
            prefix = prefix.utf8(),
            consistency = options.values.consistency,
            prefer = options.values.prefer,
            timeout = options.values.timeout,
        )
    }

    /**
     * Deletes the keys with a prefix and returns their number. It is not atomic: after a failure, some may be
     * deleted. The timeout applies to each page.
     *
     * It leaves the keys of locks, elections and queues, unless the prefix starts with `locks`, `elections` or
     * `queues`. An empty prefix deletes all other keys, and fails with [DistkvException.InvalidArgument] unless
     * `allowAll` is set.
     */
    @JvmOverloads
    public fun deletePrefix(prefix: ByteArray, allowAll: Boolean = false, timeout: Duration? = null): Long = blocking {
        client.deletePrefix(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** [deletePrefix] as a future. */
    @JvmOverloads
    public fun deletePrefixAsync(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<Long> = future {
        client.deletePrefix(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun deletePrefix(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long = blocking {
        client.deletePrefix(prefix = prefix.utf8(), allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** [deletePrefix] as a future. */
    @JvmOverloads
    public fun deletePrefixAsync(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): CompletableFuture<Long> =
        future {
            client.deletePrefix(prefix = prefix.utf8(), allowAll = allowAll, timeout = timeout?.toKotlinDuration())
        }

    /**
     * Deletes the keys with a prefix, except those of locks and elections, and returns their number. It leaves
     * those of queues unless the prefix starts with `queues`. It is not atomic. The timeout applies to each page.
     *
     * An empty prefix fails with [DistkvException.InvalidArgument] unless `allowAll` is set.
     */
    @JvmOverloads
    public fun deletePrefixKeepingLocks(prefix: ByteArray, allowAll: Boolean = false, timeout: Duration? = null): Long =
        blocking {
            client.deletePrefixKeepingLocks(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
        }

    /** [deletePrefixKeepingLocks] as a future. */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAsync(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<Long> = future {
        client.deletePrefixKeepingLocks(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun deletePrefixKeepingLocks(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long = blocking {
        client.deletePrefixKeepingLocks(prefix = prefix.utf8(), allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** [deletePrefixKeepingLocks] as a future. */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAsync(
        prefix: String,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<Long> = future {
        client.deletePrefixKeepingLocks(prefix = prefix.utf8(), allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /**
     * Deletes the keys with a prefix, except those of locks, elections and queues, and returns their number. It
     * is not atomic. The timeout applies to each page.
     *
     * An empty prefix fails with [DistkvException.InvalidArgument] unless `allowAll` is set.
     */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAndJobs(prefix: ByteArray, allowAll: Boolean = false, timeout: Duration? = null): Long =
        blocking {
            client.deletePrefixKeepingLocksAndJobs(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
        }

    /** [deletePrefixKeepingLocksAndJobs] as a future. */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAndJobsAsync(
        prefix: ByteArray,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<Long> = future {
        client.deletePrefixKeepingLocksAndJobs(prefix = prefix, allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAndJobs(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long =
        blocking {
            client.deletePrefixKeepingLocksAndJobs(
                prefix = prefix.utf8(),
                allowAll = allowAll,
                timeout = timeout?.toKotlinDuration(),
            )
        }

    /** [deletePrefixKeepingLocksAndJobs] as a future. */
    @JvmOverloads
    public fun deletePrefixKeepingLocksAndJobsAsync(
        prefix: String,
        allowAll: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<Long> = future {
        client.deletePrefixKeepingLocksAndJobs(prefix = prefix.utf8(), allowAll = allowAll, timeout = timeout?.toKotlinDuration())
    }

    /**
     * Keeps the keys that share `prefix` and their next `segments` segments in one partition. The prefix's last
     * byte separates segments: with "user/" and 1, everything under "user/7/" is a group. A scan, count, watch or
     * transaction within a group involves only its partition. The rule is permanent, and repeating it succeeds.
     * For administrators only.
     *
     * [DistkvException.InvalidArgument] if the prefix has keys, is reserved or overlaps another rule.
     */
    @JvmOverloads
    public fun colocate(prefix: ByteArray, segments: Int = 1, timeout: Duration? = null): Unit = blocking {
        client.colocate(prefix = prefix, segments = segments, timeout = timeout?.toKotlinDuration())
    }

    /** [colocate] as a future. */
    @JvmOverloads
    public fun colocateAsync(prefix: ByteArray, segments: Int = 1, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.colocate(prefix = prefix, segments = segments, timeout = timeout?.toKotlinDuration())
        null
    }

    /** The same for text. */
    @JvmOverloads
    public fun colocate(prefix: String, segments: Int = 1, timeout: Duration? = null): Unit = blocking {
        client.colocate(prefix = prefix.utf8(), segments = segments, timeout = timeout?.toKotlinDuration())
    }

    /** [colocate] as a future. */
    @JvmOverloads
    public fun colocateAsync(prefix: String, segments: Int = 1, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.colocate(prefix = prefix.utf8(), segments = segments, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Returns the rules that `colocate()` has declared, oldest first. */
    @JvmOverloads
    public fun colocations(timeout: Duration? = null): List<io.distkv.Colocation> = blocking {
        client.colocations(timeout = timeout?.toKotlinDuration())
    }

    /** [colocations] as a future. */
    @JvmOverloads
    public fun colocationsAsync(timeout: Duration? = null): CompletableFuture<List<io.distkv.Colocation>> = future {
        client.colocations(timeout = timeout?.toKotlinDuration())
    }

    /**
     * Adds a job to a queue, and returns its id. The job becomes ready after the delay. Queues need not be
     * created.
     *
     * [DistkvException.InvalidArgument] for a name that is empty, has a "/" or more than 200 bytes.
     */
    @JvmOverloads
    public fun enqueue(queue: ByteArray, value: ByteArray, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        blocking {
            client.enqueue(queue = queue, value = value, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
        }

    /** [enqueue] as a future. */
    @JvmOverloads
    public fun enqueueAsync(
        queue: ByteArray,
        value: ByteArray,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueue(queue = queue, value = value, delay = delay.toKotlinDuration(), timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueue(queue: String, value: ByteArray, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        blocking {
            client.enqueue(
                queue = queue.utf8(),
                value = value,
                delay = delay.toKotlinDuration(),
                timeout = timeout?.toKotlinDuration(),
            )
        }

    /** [enqueue] as a future. */
    @JvmOverloads
    public fun enqueueAsync(
        queue: String,
        value: ByteArray,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueue(
            queue = queue.utf8(),
            value = value,
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueue(queue: String, value: String, delay: Duration = Duration.ZERO, timeout: Duration? = null): String =
        blocking {
            client.enqueue(
                queue = queue.utf8(),
                value = value.utf8(),
                delay = delay.toKotlinDuration(),
                timeout = timeout?.toKotlinDuration(),
            )
        }

    /** [enqueue] as a future. */
    @JvmOverloads
    public fun enqueueAsync(
        queue: String,
        value: String,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueue(
            queue = queue.utf8(),
            value = value.utf8(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /**
     * Adds jobs to a queue atomically and in order, and returns their ids.
     *
     * [DistkvException.TooLarge] above 5,000 jobs or 16 MiB; otherwise it fails as `enqueue()` does.
     */
    @JvmOverloads
    public fun enqueueMany(
        queue: ByteArray,
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> = blocking {
        client.enqueueMany(
            queue = queue,
            values = values,
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueMany] as a future. */
    @JvmOverloads
    public fun enqueueManyAsync(
        queue: ByteArray,
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<List<String>> = future {
        client.enqueueMany(
            queue = queue,
            values = values,
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueueMany(
        queue: String,
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): List<String> = blocking {
        client.enqueueMany(
            queue = queue.utf8(),
            values = values,
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueMany] as a future. */
    @JvmOverloads
    public fun enqueueManyAsync(
        queue: String,
        values: Iterable<ByteArray>,
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<List<String>> = future {
        client.enqueueMany(
            queue = queue.utf8(),
            values = values,
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /**
     * Adds a job, unless the queue got one with the same `key` within that job's window. Returns the id of
     * either, so the call can be repeated after a timeout. The window starts when the job is added, and continues
     * after it is done.
     *
     * [DistkvException.InvalidArgument] for a key that is empty or above 1,024 bytes; otherwise it fails as
     * `enqueue()` does.
     */
    @JvmOverloads
    public fun enqueueOnce(
        queue: ByteArray,
        value: ByteArray,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        client.enqueueOnce(
            queue = queue,
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueOnce] as a future. */
    @JvmOverloads
    public fun enqueueOnceAsync(
        queue: ByteArray,
        value: ByteArray,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueueOnce(
            queue = queue,
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueueOnce(
        queue: String,
        value: ByteArray,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueOnce] as a future. */
    @JvmOverloads
    public fun enqueueOnceAsync(
        queue: String,
        value: ByteArray,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value,
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueueOnce(
        queue: String,
        value: String,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value.utf8(),
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueOnce] as a future. */
    @JvmOverloads
    public fun enqueueOnceAsync(
        queue: String,
        value: String,
        key: ByteArray,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value.utf8(),
            key = key,
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** The same for text. */
    @JvmOverloads
    public fun enqueueOnce(
        queue: String,
        value: String,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): String = blocking {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value.utf8(),
            key = key.utf8(),
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** [enqueueOnce] as a future. */
    @JvmOverloads
    public fun enqueueOnceAsync(
        queue: String,
        value: String,
        key: String,
        window: Duration = Duration.ofMinutes(10),
        delay: Duration = Duration.ZERO,
        timeout: Duration? = null,
    ): CompletableFuture<String> = future {
        client.enqueueOnce(
            queue = queue.utf8(),
            value = value.utf8(),
            key = key.utf8(),
            window = window.toKotlinDuration(),
            delay = delay.toKotlinDuration(),
            timeout = timeout?.toKotlinDuration(),
        )
    }

    /** Lists the queues that have jobs, sorted by name. The timeout applies to each request. */
    @JvmOverloads
    public fun queues(timeout: Duration? = null): List<io.distkv.QueueInfo> = blocking {
        client.queues(timeout = timeout?.toKotlinDuration())
    }

    /** [queues] as a future. */
    @JvmOverloads
    public fun queuesAsync(timeout: Duration? = null): CompletableFuture<List<io.distkv.QueueInfo>> = future {
        client.queues(timeout = timeout?.toKotlinDuration())
    }

    /** Counts the jobs of a queue, at a cost that does not depend on their number. */
    @JvmOverloads
    public fun queueStats(queue: ByteArray, timeout: Duration? = null): io.distkv.QueueStats = blocking {
        client.queueStats(queue = queue, timeout = timeout?.toKotlinDuration())
    }

    /** [queueStats] as a future. */
    @JvmOverloads
    public fun queueStatsAsync(queue: ByteArray, timeout: Duration? = null): CompletableFuture<io.distkv.QueueStats> = future {
        client.queueStats(queue = queue, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun queueStats(queue: String, timeout: Duration? = null): io.distkv.QueueStats = blocking {
        client.queueStats(queue = queue.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [queueStats] as a future. */
    @JvmOverloads
    public fun queueStatsAsync(queue: String, timeout: Duration? = null): CompletableFuture<io.distkv.QueueStats> = future {
        client.queueStats(queue = queue.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /**
     * Returns the oldest `limit` jobs of a queue's dead-letter list. [DistkvException.InvalidArgument] for a
     * limit above 1,000.
     */
    @JvmOverloads
    public fun deadJobs(queue: ByteArray, limit: Int = 100, timeout: Duration? = null): List<io.distkv.DeadJob> = blocking {
        client.deadJobs(queue = queue, limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /** [deadJobs] as a future. */
    @JvmOverloads
    public fun deadJobsAsync(
        queue: ByteArray,
        limit: Int = 100,
        timeout: Duration? = null,
    ): CompletableFuture<List<io.distkv.DeadJob>> = future {
        client.deadJobs(queue = queue, limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun deadJobs(queue: String, limit: Int = 100, timeout: Duration? = null): List<io.distkv.DeadJob> = blocking {
        client.deadJobs(queue = queue.utf8(), limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /** [deadJobs] as a future. */
    @JvmOverloads
    public fun deadJobsAsync(
        queue: String,
        limit: Int = 100,
        timeout: Duration? = null,
    ): CompletableFuture<List<io.distkv.DeadJob>> = future {
        client.deadJobs(queue = queue.utf8(), limit = limit, timeout = timeout?.toKotlinDuration())
    }

    /**
     * Moves a job from the dead-letter list to the end of its queue, with no attempts. Returns whether it was in
     * that list.
     */
    @JvmOverloads
    public fun requeueJob(queue: ByteArray, id: String, timeout: Duration? = null): Boolean = blocking {
        client.requeueJob(queue = queue, id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [requeueJob] as a future. */
    @JvmOverloads
    public fun requeueJobAsync(queue: ByteArray, id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        client.requeueJob(queue = queue, id = id, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun requeueJob(queue: String, id: String, timeout: Duration? = null): Boolean = blocking {
        client.requeueJob(queue = queue.utf8(), id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [requeueJob] as a future. */
    @JvmOverloads
    public fun requeueJobAsync(queue: String, id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        client.requeueJob(queue = queue.utf8(), id = id, timeout = timeout?.toKotlinDuration())
    }

    /** Requeues all jobs of a queue's dead-letter list, oldest first, and returns their number. It is not atomic. */
    @JvmOverloads
    public fun requeueDeadJobs(queue: ByteArray, timeout: Duration? = null): Long = blocking {
        client.requeueDeadJobs(queue = queue, timeout = timeout?.toKotlinDuration())
    }

    /** [requeueDeadJobs] as a future. */
    @JvmOverloads
    public fun requeueDeadJobsAsync(queue: ByteArray, timeout: Duration? = null): CompletableFuture<Long> = future {
        client.requeueDeadJobs(queue = queue, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun requeueDeadJobs(queue: String, timeout: Duration? = null): Long = blocking {
        client.requeueDeadJobs(queue = queue.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [requeueDeadJobs] as a future. */
    @JvmOverloads
    public fun requeueDeadJobsAsync(queue: String, timeout: Duration? = null): CompletableFuture<Long> = future {
        client.requeueDeadJobs(queue = queue.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed. */
    @JvmOverloads
    public fun deleteJob(queue: ByteArray, id: String, timeout: Duration? = null): Boolean = blocking {
        client.deleteJob(queue = queue, id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [deleteJob] as a future. */
    @JvmOverloads
    public fun deleteJobAsync(queue: ByteArray, id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        client.deleteJob(queue = queue, id = id, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun deleteJob(queue: String, id: String, timeout: Duration? = null): Boolean = blocking {
        client.deleteJob(queue = queue.utf8(), id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [deleteJob] as a future. */
    @JvmOverloads
    public fun deleteJobAsync(queue: String, id: String, timeout: Duration? = null): CompletableFuture<Boolean> = future {
        client.deleteJob(queue = queue.utf8(), id = id, timeout = timeout?.toKotlinDuration())
    }

    /** Returns the status of the responding node and its cluster. */
    public fun status(): io.distkv.Status = blocking {
        client.status()
    }

    /** [status] as a future. */
    public fun statusAsync(): CompletableFuture<io.distkv.Status> = future {
        client.status()
    }

    /**
     * Returns the members of the cluster, as the responding node sees them. A member's state is "up", "down",
     * "leaving" or "dead".
     */
    public fun members(): List<io.distkv.Member> = blocking {
        client.members()
    }

    /** [members] as a future. */
    public fun membersAsync(): CompletableFuture<List<io.distkv.Member>> = future {
        client.members()
    }

    /** Returns the replicas and leaders per node and the moves in progress, as the responding node sees them. */
    public fun ring(): io.distkv.Ring = blocking {
        client.ring()
    }

    /** [ring] as a future. */
    public fun ringAsync(): CompletableFuture<io.distkv.Ring> = future {
        client.ring()
    }

    /**
     * Returns the rebalance plan, assuming that the given nodes join and those with the given ids leave. Changes
     * nothing. The first added node is called "new-1".
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] for a weight out of range,
     * or if no node would remain.
     */
    @JvmOverloads
    public fun plan(options: PlanOptions = PlanOptions()): io.distkv.Plan = blocking {
        client.plan(
            withNodes = options.values.withNodes,
            withoutNodes = options.values.withoutNodes,
            timeout = options.values.timeout,
        )
    }

    /** [plan] as a future. */
    @JvmOverloads
    public fun planAsync(options: PlanOptions = PlanOptions()): CompletableFuture<io.distkv.Plan> = future {
        client.plan(
            withNodes = options.values.withNodes,
            withoutNodes = options.values.withoutNodes,
            timeout = options.values.timeout,
        )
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
    public fun drain(): Unit = blocking {
        client.drain()
    }

    /** [drain] as a future. */
    public fun drainAsync(): CompletableFuture<Void?> = future {
        client.drain()
        null
    }

    /**
     * Decommissions the member with this id: its replicas move to other nodes, then it is removed. Returns once
     * the request is committed; `ring()` shows progress. Idempotent.
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] if no node would remain to
     * hold its replicas.
     */
    @JvmOverloads
    public fun leave(node: String, timeout: Duration? = null): Unit = blocking {
        client.leave(node = node, timeout = timeout?.toKotlinDuration())
    }

    /** [leave] as a future. */
    @JvmOverloads
    public fun leaveAsync(node: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.leave(node = node, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Cancels the leave of the member with this id, so that it stays and gets its share of the replicas back.
     * Does nothing if it is not leaving.
     *
     * [DistkvException.NotFound] if it has already left.
     */
    @JvmOverloads
    public fun cancelLeave(node: String, timeout: Duration? = null): Unit = blocking {
        client.cancelLeave(node = node, timeout = timeout?.toKotlinDuration())
    }

    /** [cancelLeave] as a future. */
    @JvmOverloads
    public fun cancelLeaveAsync(node: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.cancelLeave(node = node, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
     *
     * [DistkvException.NotFound] for an unknown id; [DistkvException.InvalidArgument] if it is up, has the last
     * copy of any data, or is needed for a partition's quorum. `force` removes it anyway, and data that only it
     * holds is lost.
     */
    @JvmOverloads
    public fun remove(node: String, force: Boolean = false, timeout: Duration? = null): Unit = blocking {
        client.remove(node = node, force = force, timeout = timeout?.toKotlinDuration())
    }

    /** [remove] as a future. */
    @JvmOverloads
    public fun removeAsync(node: String, force: Boolean = false, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.remove(node = node, force = force, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Transfers the leadership of a partition, counted from 0, to another replica. Returns once the request is
     * committed; the transfer follows once the target has caught up.
     *
     * [DistkvException.NotFound] if there is no such partition or the node does not hold it.
     */
    @JvmOverloads
    public fun transfer(partition: Int, node: String, timeout: Duration? = null): Unit = blocking {
        client.transfer(partition = partition, node = node, timeout = timeout?.toKotlinDuration())
    }

    /** [transfer] as a future. */
    @JvmOverloads
    public fun transferAsync(partition: Int, node: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.transfer(partition = partition, node = node, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Changes the given settings for rebalancing and dead node detection, and returns the resulting settings.
     * Their fields document the units.
     *
     * [DistkvException.InvalidArgument] for a setting out of range.
     */
    @JvmOverloads
    public fun tune(options: TuneOptions = TuneOptions()): io.distkv.Tuning = blocking {
        client.tune(
            movesPerNode = options.values.movesPerNode,
            moveRate = options.values.moveRate,
            paused = options.values.paused,
            deadNodeTimeout = options.values.deadNodeTimeout,
            maxDeadFraction = options.values.maxDeadFraction,
            timeout = options.values.timeout,
        )
    }

    /** [tune] as a future. */
    @JvmOverloads
    public fun tuneAsync(options: TuneOptions = TuneOptions()): CompletableFuture<io.distkv.Tuning> = future {
        client.tune(
            movesPerNode = options.values.movesPerNode,
            moveRate = options.values.moveRate,
            paused = options.values.paused,
            deadNodeTimeout = options.values.deadNodeTimeout,
            maxDeadFraction = options.values.maxDeadFraction,
            timeout = options.values.timeout,
        )
    }

    /**
     * Returns the cluster's problems, one sentence each. The list is empty if the cluster is healthy: every
     * member answers and every replica is up to date. To get an error otherwise, call `requireHealthy`.
     */
    @JvmOverloads
    public fun health(timeout: Duration? = null): List<String> = blocking {
        client.health(timeout = timeout?.toKotlinDuration())
    }

    /** [health] as a future. */
    @JvmOverloads
    public fun healthAsync(timeout: Duration? = null): CompletableFuture<List<String>> = future {
        client.health(timeout = timeout?.toKotlinDuration())
    }

    /**
     * Succeeds only if the cluster is healthy: every member answers and every replica is up to date. Warnings do
     * not count.
     *
     * [DistkvException.Unavailable], with the problems in its message, if it is not.
     */
    @JvmOverloads
    public fun requireHealthy(timeout: Duration? = null): Unit = blocking {
        client.requireHealthy(timeout = timeout?.toKotlinDuration())
    }

    /** [requireHealthy] as a future. */
    @JvmOverloads
    public fun requireHealthyAsync(timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.requireHealthy(timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Returns the cluster's problems, and warnings of risks that do not make it unhealthy, such as an expiring
     * certificate. The cluster is healthy only if there are no problems.
     */
    @JvmOverloads
    public fun healthReport(timeout: Duration? = null): io.distkv.HealthReport = blocking {
        client.healthReport(timeout = timeout?.toKotlinDuration())
    }

    /** [healthReport] as a future. */
    @JvmOverloads
    public fun healthReportAsync(timeout: Duration? = null): CompletableFuture<io.distkv.HealthReport> = future {
        client.healthReport(timeout = timeout?.toKotlinDuration())
    }

    /**
     * Returns the reasons why the member with this id must not be stopped now. The list is empty if it may be
     * stopped: every partition and the metadata group keep a quorum without it, and no two members depend on it
     * as their only relay. To get an error otherwise, call `requireOkToStop`.
     *
     * [DistkvException.NotFound] for an unknown id.
     */
    @JvmOverloads
    public fun okToStop(node: String, timeout: Duration? = null): List<String> = blocking {
        client.okToStop(node = node, timeout = timeout?.toKotlinDuration())
    }

    /** [okToStop] as a future. */
    @JvmOverloads
    public fun okToStopAsync(node: String, timeout: Duration? = null): CompletableFuture<List<String>> = future {
        client.okToStop(node = node, timeout = timeout?.toKotlinDuration())
    }

    /**
     * Succeeds only if the member with this id may be stopped now: every partition and the metadata group keep a
     * quorum without it, and no two members depend on it as their only relay.
     *
     * [DistkvException.Unavailable], with the reasons in its message, if it must not be stopped;
     * [DistkvException.NotFound] for an unknown id.
     */
    @JvmOverloads
    public fun requireOkToStop(node: String, timeout: Duration? = null): Unit = blocking {
        client.requireOkToStop(node = node, timeout = timeout?.toKotlinDuration())
    }

    /** [requireOkToStop] as a future. */
    @JvmOverloads
    public fun requireOkToStopAsync(node: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.requireOkToStop(node = node, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Returns the cluster's feature level, and the highest level that each member supports. For administrators
     * only.
     */
    @JvmOverloads
    public fun upgradeStatus(timeout: Duration? = null): io.distkv.UpgradeStatus = blocking {
        client.upgradeStatus(timeout = timeout?.toKotlinDuration())
    }

    /** [upgradeStatus] as a future. */
    @JvmOverloads
    public fun upgradeStatusAsync(timeout: Duration? = null): CompletableFuture<io.distkv.UpgradeStatus> = future {
        client.upgradeStatus(timeout = timeout?.toKotlinDuration())
    }

    /**
     * Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor
     * open the data. Calling it again changes nothing.
     *
     * [DistkvException.InvalidArgument] while a member runs an older version; [DistkvException.Unavailable] while
     * one is down.
     */
    @JvmOverloads
    public fun finalizeUpgrade(timeout: Duration? = null): Unit = blocking {
        client.finalizeUpgrade(timeout = timeout?.toKotlinDuration())
    }

    /** [finalizeUpgrade] as a future. */
    @JvmOverloads
    public fun finalizeUpgradeAsync(timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.finalizeUpgrade(timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Returns the scaling settings, each partition with its load, and the running and waiting splits. A split's
     * stage is "waiting", "copying" or "finishing".
     */
    @JvmOverloads
    public fun scaling(timeout: Duration? = null): io.distkv.ScalingStatus = blocking {
        client.scaling(timeout = timeout?.toKotlinDuration())
    }

    /** [scaling] as a future. */
    @JvmOverloads
    public fun scalingAsync(timeout: Duration? = null): CompletableFuture<io.distkv.ScalingStatus> = future {
        client.scaling(timeout = timeout?.toKotlinDuration())
    }

    /**
     * Changes whichever is given of the replication factor (1 to 9), automatic splitting and the split size (1
     * MiB to 1 TiB), and returns the resulting settings. Replicas are then added or removed one at a time;
     * `ring()` shows progress.
     *
     * [DistkvException.InvalidArgument] for a setting out of range.
     */
    @JvmOverloads
    public fun rescale(options: RescaleOptions = RescaleOptions()): io.distkv.Scaling = blocking {
        client.rescale(
            replicationFactor = options.values.replicationFactor,
            autoSplit = options.values.autoSplit,
            splitSize = options.values.splitSize,
            timeout = options.values.timeout,
        )
    }

    /** [rescale] as a future. */
    @JvmOverloads
    public fun rescaleAsync(options: RescaleOptions = RescaleOptions()): CompletableFuture<io.distkv.Scaling> = future {
        client.rescale(
            replicationFactor = options.values.replicationFactor,
            autoSplit = options.values.autoSplit,
            splitSize = options.values.splitSize,
            timeout = options.values.timeout,
        )
    }

    /**
     * Splits a partition in two. Returns once the request is committed; `scaling()` shows progress. Does nothing
     * if the partition has split already. Partitions cannot be merged.
     *
     * [DistkvException.NotFound] if there is no such partition; [DistkvException.InvalidArgument] if it cannot be
     * split further.
     */
    @JvmOverloads
    public fun split(partition: Int, timeout: Duration? = null): Unit = blocking {
        client.split(partition = partition, timeout = timeout?.toKotlinDuration())
    }

    /** [split] as a future. */
    @JvmOverloads
    public fun splitAsync(partition: Int, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.split(partition = partition, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Like `plan()`, but also assumes the given settings of `rescale()`, and lists the splits that precede the
     * moves. Changes nothing. A split's reason is "requested", "size" or "nodes".
     */
    @JvmOverloads
    public fun planScaling(options: PlanScalingOptions = PlanScalingOptions()): io.distkv.ScalingPlan = blocking {
        client.planScaling(
            withNodes = options.values.withNodes,
            withoutNodes = options.values.withoutNodes,
            replicationFactor = options.values.replicationFactor,
            autoSplit = options.values.autoSplit,
            splitSize = options.values.splitSize,
            timeout = options.values.timeout,
        )
    }

    /** [planScaling] as a future. */
    @JvmOverloads
    public fun planScalingAsync(options: PlanScalingOptions = PlanScalingOptions()): CompletableFuture<io.distkv.ScalingPlan> =
        future {
            client.planScaling(
                withNodes = options.values.withNodes,
                withoutNodes = options.values.withoutNodes,
                replicationFactor = options.values.replicationFactor,
                autoSplit = options.values.autoSplit,
                splitSize = options.values.splitSize,
                timeout = options.values.timeout,
            )
        }

    /**
     * Creates a user without roles. Succeeds if it exists. Names of users and roles have 1 to 64 bytes of
     * letters, digits and "-_.@:".
     *
     * All changes to users, roles and tokens fail with [DistkvException.PermissionDenied] unless the caller is an
     * administrator, with [DistkvException.InvalidArgument] for a malformed or built-in name, and with
     * [DistkvException.TooLarge] at the limit of the policy's size.
     */
    @JvmOverloads
    public fun addUser(user: String, timeout: Duration? = null): Unit = blocking {
        client.addUser(user = user, timeout = timeout?.toKotlinDuration())
    }

    /** [addUser] as a future. */
    @JvmOverloads
    public fun addUserAsync(user: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.addUser(user = user, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Removes a user and its tokens. [DistkvException.NotFound] if there is no such user. */
    @JvmOverloads
    public fun removeUser(user: String, timeout: Duration? = null): Unit = blocking {
        client.removeUser(user = user, timeout = timeout?.toKotlinDuration())
    }

    /** [removeUser] as a future. */
    @JvmOverloads
    public fun removeUserAsync(user: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.removeUser(user = user, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Creates a role without grants. Succeeds if it exists. */
    @JvmOverloads
    public fun addRole(role: String, timeout: Duration? = null): Unit = blocking {
        client.addRole(role = role, timeout = timeout?.toKotlinDuration())
    }

    /** [addRole] as a future. */
    @JvmOverloads
    public fun addRoleAsync(role: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.addRole(role = role, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Removes a role, from its users too. [DistkvException.NotFound] if there is no such role. */
    @JvmOverloads
    public fun removeRole(role: String, timeout: Duration? = null): Unit = blocking {
        client.removeRole(role = role, timeout = timeout?.toKotlinDuration())
    }

    /** [removeRole] as a future. */
    @JvmOverloads
    public fun removeRoleAsync(role: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.removeRole(role = role, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Gives a role to a user. The built-in role "admin" allows everything. [DistkvException.NotFound] if either
     * does not exist.
     */
    @JvmOverloads
    public fun grantRole(user: String, role: String, timeout: Duration? = null): Unit = blocking {
        client.grantRole(user = user, role = role, timeout = timeout?.toKotlinDuration())
    }

    /** [grantRole] as a future. */
    @JvmOverloads
    public fun grantRoleAsync(user: String, role: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.grantRole(user = user, role = role, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Takes a role from a user. [DistkvException.NotFound] if there is no such user, or it does not have the role. */
    @JvmOverloads
    public fun revokeRole(user: String, role: String, timeout: Duration? = null): Unit = blocking {
        client.revokeRole(user = user, role = role, timeout = timeout?.toKotlinDuration())
    }

    /** [revokeRole] as a future. */
    @JvmOverloads
    public fun revokeRoleAsync(user: String, role: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.revokeRole(user = user, role = role, timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Sets a role's permission on the keys with a prefix. An empty prefix covers all keys.
     * [DistkvException.NotFound] if there is no such role.
     */
    @JvmOverloads
    public fun grantPrefix(role: String, prefix: ByteArray, permission: Permission, timeout: Duration? = null): Unit = blocking {
        client.grantPrefix(role = role, prefix = prefix, permission = permission, timeout = timeout?.toKotlinDuration())
    }

    /** [grantPrefix] as a future. */
    @JvmOverloads
    public fun grantPrefixAsync(
        role: String,
        prefix: ByteArray,
        permission: Permission,
        timeout: Duration? = null,
    ): CompletableFuture<Void?> = future {
        client.grantPrefix(role = role, prefix = prefix, permission = permission, timeout = timeout?.toKotlinDuration())
        null
    }

    /** The same for text. */
    @JvmOverloads
    public fun grantPrefix(role: String, prefix: String, permission: Permission, timeout: Duration? = null): Unit = blocking {
        client.grantPrefix(role = role, prefix = prefix.utf8(), permission = permission, timeout = timeout?.toKotlinDuration())
    }

    /** [grantPrefix] as a future. */
    @JvmOverloads
    public fun grantPrefixAsync(
        role: String,
        prefix: String,
        permission: Permission,
        timeout: Duration? = null,
    ): CompletableFuture<Void?> = future {
        client.grantPrefix(role = role, prefix = prefix.utf8(), permission = permission, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Removes a role's grant on exactly this prefix. [DistkvException.NotFound] if there is no such role or grant. */
    @JvmOverloads
    public fun revokePrefix(role: String, prefix: ByteArray, timeout: Duration? = null): Unit = blocking {
        client.revokePrefix(role = role, prefix = prefix, timeout = timeout?.toKotlinDuration())
    }

    /** [revokePrefix] as a future. */
    @JvmOverloads
    public fun revokePrefixAsync(role: String, prefix: ByteArray, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.revokePrefix(role = role, prefix = prefix, timeout = timeout?.toKotlinDuration())
        null
    }

    /** The same for text. */
    @JvmOverloads
    public fun revokePrefix(role: String, prefix: String, timeout: Duration? = null): Unit = blocking {
        client.revokePrefix(role = role, prefix = prefix.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [revokePrefix] as a future. */
    @JvmOverloads
    public fun revokePrefixAsync(role: String, prefix: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.revokePrefix(role = role, prefix = prefix.utf8(), timeout = timeout?.toKotlinDuration())
        null
    }

    /**
     * Returns a new token for a user. Only its hash is stored, so it cannot be shown again.
     * [DistkvException.NotFound] if there is no such user.
     */
    @JvmOverloads
    public fun createToken(user: String, timeout: Duration? = null): String = blocking {
        client.createToken(user = user, timeout = timeout?.toKotlinDuration())
    }

    /** [createToken] as a future. */
    @JvmOverloads
    public fun createTokenAsync(user: String, timeout: Duration? = null): CompletableFuture<String> = future {
        client.createToken(user = user, timeout = timeout?.toKotlinDuration())
    }

    /**
     * Revokes the token "dkv_ID_SECRET", given its ID from `accessList` or the whole token.
     * [DistkvException.NotFound] if there is no such token.
     */
    @JvmOverloads
    public fun revokeToken(id: String, timeout: Duration? = null): Unit = blocking {
        client.revokeToken(id = id, timeout = timeout?.toKotlinDuration())
    }

    /** [revokeToken] as a future. */
    @JvmOverloads
    public fun revokeTokenAsync(id: String, timeout: Duration? = null): CompletableFuture<Void?> = future {
        client.revokeToken(id = id, timeout = timeout?.toKotlinDuration())
        null
    }

    /** Returns all users and roles. Tokens are listed by id. For administrators only. */
    @JvmOverloads
    public fun accessList(timeout: Duration? = null): io.distkv.AccessList = blocking {
        client.accessList(timeout = timeout?.toKotlinDuration())
    }

    /** [accessList] as a future. */
    @JvmOverloads
    public fun accessListAsync(timeout: Duration? = null): CompletableFuture<io.distkv.AccessList> = future {
        client.accessList(timeout = timeout?.toKotlinDuration())
    }
    // END GENERATED

    public companion object {
        /** Returns the version of the native library. */
        @JvmStatic
        public fun version(): String = io.distkv.version()

        // BEGIN GENERATED: java_client_statics

        /**
         * Connects to comma-separated `HOST:PORT` addresses or a `distkv://` URL. A directory that starts with
         * `/` or `./` is opened as by [openShared].
         */
        @JvmStatic
        @JvmOverloads
        public fun connect(endpoints: String, options: ConnectOptions = ConnectOptions()): DistkvClient = blocking {
            Client.connect(
                endpoints = endpoints,
                timeout = options.values.timeout,
                settings = options.values.settings,
            ).let(::DistkvClient)
        }

        /** [connect] as a future. */
        @JvmStatic
        @JvmOverloads
        public fun connectAsync(endpoints: String, options: ConnectOptions = ConnectOptions()): CompletableFuture<DistkvClient> =
            acquiring {
                Client.connect(
                    endpoints = endpoints,
                    timeout = options.values.timeout,
                    settings = options.values.settings,
                ).let(::DistkvClient)
            }

        /** Starts a node on a directory, with node options by name. Closing the client stops it. */
        @JvmStatic
        @JvmOverloads
        public fun open(dataDir: Path, settings: Map<String, String> = emptyMap()): DistkvClient = blocking {
            Client.open(dataDir = dataDir.toString(), settings = settings).let(::DistkvClient)
        }

        /** [open] as a future. */
        @JvmStatic
        @JvmOverloads
        public fun openAsync(dataDir: Path, settings: Map<String, String> = emptyMap()): CompletableFuture<DistkvClient> =
            acquiring {
                Client.open(dataDir = dataDir.toString(), settings = settings).let(::DistkvClient)
            }

        /** Opens a directory that other processes of this machine may open in the same way. */
        @JvmStatic
        @JvmOverloads
        public fun openShared(dataDir: Path, settings: Map<String, String> = emptyMap()): DistkvClient = blocking {
            Client.openShared(dataDir = dataDir.toString(), settings = settings).let(::DistkvClient)
        }

        /** [openShared] as a future. */
        @JvmStatic
        @JvmOverloads
        public fun openSharedAsync(dataDir: Path, settings: Map<String, String> = emptyMap()): CompletableFuture<DistkvClient> =
            acquiring {
                Client.openShared(dataDir = dataDir.toString(), settings = settings).let(::DistkvClient)
            }
        // END GENERATED
    }
}
