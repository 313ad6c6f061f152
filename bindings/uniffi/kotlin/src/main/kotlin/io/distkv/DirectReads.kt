// Converts the arguments and results of the reads in `bindings/uniffi/src/direct/reads.rs`.
package io.distkv

import io.distkv.ffi.CallOptions
import io.distkv.ffi.ScanOptions
import java.nio.ByteBuffer

/** Keys in one array. The length of a `null` is -1. */
internal class PackedKeys(keys: List<ByteArray?>) {
    val lengths = LongArray(keys.size) { index -> keys[index]?.size?.toLong() ?: -1 }
    val bytes: ByteArray

    init {
        val size = lengths.sumOf { length -> length.coerceAtLeast(0) }
        if (size > MAX_BYTES) throw DistkvException.TooLarge("the keys are too large; a key has 16 KiB at most bytes=`$size`")
        val buffer = ByteBuffer.allocate(size.toInt())
        keys.filterNotNull().forEach { key -> buffer.put(key) }
        bytes = buffer.array()
    }

    private companion object {
        /** More than any valid call has. The core checks the exact limits. */
        const val MAX_BYTES = 256 shl 20
    }
}

internal fun readNumbers(options: CallOptions): LongArray =
    readNumbers(ScanOptions(timeoutMs = options.timeoutMs, consistency = options.consistency, prefer = options.prefer))

internal fun readNumbers(options: ScanOptions): LongArray = longArrayOf(
    flag(options.timeoutMs != null),
    options.timeoutMs ?: 0,
    (options.consistency ?: Consistency.LINEARIZABLE).ordinal.toLong(),
    flag(options.prefer == Prefer.NEAREST),
    flag(options.limit != null),
    options.limit ?: 0,
    flag(options.reverse),
    flag(options.keysOnly),
)

private fun flag(isSet: Boolean): Long = if (isSet) 1 else 0

/** Reads a key or a value of a list; `null` for a value that is absent. */
internal fun ByteBuffer.nextBytes(): ByteArray? {
    val length = getInt()
    return if (length < 0) null else ByteArray(length).also { bytes -> get(bytes) }
}
