package io.distkv

import io.distkv.ffi.Expiry
import io.distkv.ffi.Read
import io.distkv.ffi.ScalingChange
import kotlin.time.Duration
import io.distkv.ffi.Changed as NativeChanged

/** The operations of [Client] for partition splits and the replication factor, and the overloads with `byPartition`. */
public sealed class Partitions : Backups() {
    // BEGIN GENERATED: kotlin_partitions

    /**
     * Returns the scaling settings, each partition with its load, and the running and waiting splits. A split's
     * stage is "waiting", "copying" or "finishing".
     */
    public suspend fun scaling(timeout: Duration? = null): ScalingStatus = awaited {
        handle.scaling(changing(timeout))
    }

    /**
     * Changes whichever is given of the replication factor (1 to 9), automatic splitting and the split size (1
     * MiB to 1 TiB), and returns the resulting settings. Replicas are then added or removed one at a time;
     * `ring()` shows progress.
     *
     * [DistkvException.InvalidArgument] for a setting out of range.
     */
    public suspend fun rescale(
        replicationFactor: Int? = null,
        autoSplit: Boolean? = null,
        splitSize: Long? = null,
        timeout: Duration? = null,
    ): Scaling = awaited {
        handle.rescale(ScalingChange(replicationFactor?.toLong(), autoSplit, splitSize), changing(timeout))
    }

    /**
     * Splits a partition in two. Returns once the request is committed; `scaling()` shows progress. Does nothing
     * if the partition has split already. Partitions cannot be merged.
     *
     * [DistkvException.NotFound] if there is no such partition; [DistkvException.InvalidArgument] if it cannot be
     * split further.
     */
    public suspend fun split(partition: Int, timeout: Duration? = null): Unit = awaited {
        handle.split(partition.toLong(), changing(timeout))
    }

    /**
     * Like `plan()`, but also assumes the given settings of `rescale()`, and lists the splits that precede the
     * moves. Changes nothing. A split's reason is "requested", "size" or "nodes".
     */
    public suspend fun planScaling(
        withNodes: List<Newcomer> = emptyList(),
        withoutNodes: List<String> = emptyList(),
        replicationFactor: Int? = null,
        autoSplit: Boolean? = null,
        splitSize: Long? = null,
        timeout: Duration? = null,
    ): ScalingPlan = awaited {
        handle.planScaling(
            withNodes,
            withoutNodes,
            ScalingChange(replicationFactor?.toLong(), autoSplit, splitSize),
            changing(timeout),
        )
    }
    // END GENERATED

    /**
     * [Client.getMany], where [byPartition] reads only the keys of one current partition from one point-in-time view.
     */
    public suspend fun getMany(
        keys: Iterable<ByteArray>,
        byPartition: Boolean,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> {
        val options = reading(consistency, prefer, timeout)
        if (!byPartition) return direct.getMany(keys.toList(), options)
        val answers = awaited { handle.getManyByPartition(keys.toList(), options) }
        return all(answers) { answer ->
            when (answer) {
                is Read.Found -> answer.entry.value
                is Read.Absent -> null
                is Read.Failed -> throw DistkvException.of(answer.failure)
            }
        }
    }

    /** The same for text. */
    @JvmName("getManyOfText")
    public suspend fun getMany(
        keys: Iterable<String>,
        byPartition: Boolean,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> = getMany(keys.map(String::utf8), byPartition, consistency, prefer, timeout)

    /** [Client.putMany] with [byPartition] as for [batch]. */
    public suspend fun putMany(
        pairs: Iterable<Pair<ByteArray, ByteArray>>,
        byPartition: Boolean,
        timeout: Duration? = null,
    ): List<Long> = putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition)

    /** The same for text. */
    @JvmName("putManyOfText")
    public suspend fun putMany(
        pairs: Iterable<Pair<String, String>>,
        byPartition: Boolean,
        timeout: Duration? = null,
    ): List<Long> = putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition)

    /** The same for text. */
    @JvmName("putManyWithTextKeys")
    public suspend fun putMany(
        pairs: Iterable<Pair<String, ByteArray>>,
        byPartition: Boolean,
        timeout: Duration? = null,
    ): List<Long> = putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition)

    /** The same for text. */
    @JvmName("putManyWithTextValues")
    public suspend fun putMany(
        pairs: Iterable<Pair<ByteArray, String>>,
        byPartition: Boolean,
        timeout: Duration? = null,
    ): List<Long> = putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout, byPartition)

    /**
     * [Client.batch], where [byPartition] makes only the changes to one partition atomic, which avoids a transaction.
     * If some then fail, the first failure is thrown, and its [DistkvException.answers] has the others.
     */
    public suspend fun batch(changes: Iterable<Change>, byPartition: Boolean, timeout: Duration? = null): List<Changed> =
        all(sendBatch(changes, byPartition, timeout)) { it.orThrow() }

    internal suspend fun putAll(
        changes: List<Change>,
        timeout: Duration?,
        byPartition: Boolean = false,
        expiry: Expiry = expiry(null, null),
    ): List<Long> = all(sendBatch(changes, byPartition, timeout, expiry)) { (it.orThrow() as Changed.Put).revision }

    private suspend fun sendBatch(
        changes: Iterable<Change>,
        byPartition: Boolean,
        timeout: Duration?,
        expiry: Expiry = expiry(null, null),
    ): List<NativeChanged> = awaited { handle.batch(changes.map(Change::toNative), expiry, byPartition, changing(timeout)) }
}
