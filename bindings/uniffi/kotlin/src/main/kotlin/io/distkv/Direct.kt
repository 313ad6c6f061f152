package io.distkv

import com.sun.jna.Native
import com.sun.jna.Pointer
import io.distkv.ffi.CallOptions
import io.distkv.ffi.ClientHandle
import io.distkv.ffi.Expiry
import io.distkv.ffi.ScanHandle
import io.distkv.ffi.ScanOptions
import io.distkv.ffi.TransactionHandle
import io.distkv.ffi.UniffiRustFutureContinuationCallback
import io.distkv.ffi.UniffiWithHandle
import io.distkv.java.CallerThread
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import java.lang.ref.Reference
import java.nio.ByteBuffer
import java.nio.ByteOrder
import kotlin.coroutines.ContinuationInterceptor

/**
 * Reads, single writes and transactions past the generated code, whose every call costs the JVM microseconds.
 * `bindings/uniffi/src/direct/` says what each function does; an answer is five numbers.
 */
internal class Direct(private val client: ClientHandle) {
    private val address = client.address()

    suspend fun get(key: ByteArray, timeoutMs: Long, consistency: Consistency, prefer: Prefer): Entry? = call(client, { answer ->
        Functions.distkv_direct_get(
            address, key, key.size.toLong(), timeoutMs, consistency.ordinal.toLong(), prefer.ordinal.toLong(), answer,
        )
    }) { answer ->
        if (answer[1] == 0L) null else Entry(bytes(answer), answer[1], Consistency.entries[answer[2].toInt()])
    }

    suspend fun put(key: ByteArray, value: ByteArray, expiry: Expiry, fence: FenceRef?, options: CallOptions): Long {
        val nativeFence = fenceArgument(fence)
        if (nativeFence != null) return unlessCancelled { client.putWith(key, value, expiry, nativeFence, options) }
        val numbers = numbers(options, expiry)
        return call(client, { answer ->
            Functions.distkv_direct_put(address, key, key.size.toLong(), value, value.size.toLong(), numbers, answer)
        }) { answer -> answer[1] }
    }

    suspend fun delete(key: ByteArray, options: CallOptions): Boolean = call(client, { answer ->
        Functions.distkv_direct_delete(address, key, key.size.toLong(), numbers(options, null), answer)
    }) { answer -> answer[1] != 0L }

    suspend fun getMany(keys: List<ByteArray>, options: CallOptions): List<ByteArray?> = call(client, { answer ->
        val packed = PackedKeys(keys)
        Functions.distkv_direct_get_many(address, packed.bytes, packed.lengths, keys.size.toLong(), readNumbers(options), answer)
    }) { answer -> list(answer) { nextBytes() } }

    suspend fun count(prefix: ByteArray, options: CallOptions): Long = call(client, { answer ->
        Functions.distkv_direct_count(address, prefix, prefix.size.toLong(), readNumbers(options), answer)
    }) { answer -> answer[1] }

    fun scan(options: ScanOptions): Pages = callAtOnce(client, { answer ->
        val bounds = PackedKeys(listOf(options.prefix, options.start, options.end, options.after))
        Functions.distkv_direct_scan(address, bounds.bytes, bounds.lengths, readNumbers(options), answer)
    }) { answer -> Pages(answer[1]) }

    /** An open scan. It must not be closed during a call. */
    class Pages(private val address: Long) : AutoCloseable {
        private val handle = ScanHandle(UniffiWithHandle, address)

        /** Returns no items at the end. */
        suspend fun next(): List<Item> =
            call(handle, { answer -> Functions.distkv_direct_next_page(address, answer) }) { answer ->
                list(answer) { Item(checkNotNull(nextBytes()), checkNotNull(nextBytes()), getLong()) }
            }

        override fun close() = handle.destroy()
    }

    fun begin(options: CallOptions): Attempt = callAtOnce(client, { answer ->
        Functions.distkv_direct_begin(address, numbers(options, null), answer)
    }) { answer -> Attempt(answer[1]) }

    /** One attempt of a transaction. Its other calls go through [handle]. */
    class Attempt(private val address: Long) {
        val handle = TransactionHandle(UniffiWithHandle, address)

        suspend fun get(key: ByteArray): ByteArray? =
            call(handle, { answer -> Functions.distkv_direct_read(address, key, key.size.toLong(), answer) }) { answer ->
                if (answer[1] == 0L) null else bytes(answer)
            }

        fun put(key: ByteArray, value: ByteArray, expiry: Expiry?): Unit = callAtOnce(handle, { answer ->
            Functions.distkv_direct_write(address, key, key.size.toLong(), value, value.size.toLong(), numbers(null, expiry), answer)
        }) {}

        /** Commits or aborts. Returns the next attempt after a conflict. */
        suspend fun finish(commit: Boolean): Attempt? =
            call(handle, { answer -> Functions.distkv_direct_finish(address, if (commit) 1 else 0, answer) }) { answer ->
                if (answer[1] == 0L) null else Attempt(answer[1])
            }

        fun discard() {
            Functions.distkv_direct_discard(address)
            Reference.reachabilityFence(handle)
        }
    }

    private object Functions {
        init {
            Native.register(Functions::class.java, "distkv_uniffi")
        }

        external fun distkv_direct_version(): Long

        external fun distkv_direct_get(
            client: Long,
            key: ByteArray,
            length: Long,
            timeoutMs: Long,
            consistency: Long,
            nearest: Long,
            answer: LongArray,
        ): Long

        external fun distkv_direct_put(
            client: Long,
            key: ByteArray,
            keyLength: Long,
            value: ByteArray,
            valueLength: Long,
            options: LongArray,
            answer: LongArray,
        ): Long

        external fun distkv_direct_delete(client: Long, key: ByteArray, length: Long, options: LongArray, answer: LongArray): Long

        external fun distkv_direct_get_many(
            client: Long,
            keys: ByteArray,
            lengths: LongArray,
            count: Long,
            options: LongArray,
            answer: LongArray,
        ): Long

        external fun distkv_direct_count(
            client: Long,
            prefix: ByteArray,
            length: Long,
            options: LongArray,
            answer: LongArray,
        ): Long

        external fun distkv_direct_scan(
            client: Long,
            bounds: ByteArray,
            lengths: LongArray,
            options: LongArray,
            answer: LongArray,
        ): Long

        external fun distkv_direct_next_page(scan: Long, answer: LongArray): Long

        external fun distkv_direct_begin(client: Long, options: LongArray, answer: LongArray): Long

        external fun distkv_direct_read(attempt: Long, key: ByteArray, length: Long, answer: LongArray): Long

        external fun distkv_direct_write(
            attempt: Long,
            key: ByteArray,
            keyLength: Long,
            value: ByteArray,
            valueLength: Long,
            options: LongArray,
            answer: LongArray,
        ): Long

        external fun distkv_direct_finish(attempt: Long, commit: Long, answer: LongArray): Long

        external fun distkv_direct_discard(attempt: Long)

        external fun distkv_direct_block(call: Long, milliseconds: Long, answer: LongArray)

        external fun distkv_direct_wait(call: Long, callback: UniffiRustFutureContinuationCallback, context: Long)

        external fun distkv_direct_answer(call: Long, answer: LongArray)

        external fun distkv_direct_end(call: Long)
    }

    companion object {
        /** The version of the functions that are declared here. */
        const val VERSION = 1L

        private const val UNDER_WAY = -1L

        /** How long a blocking Java call waits in native code, where it cannot notice an interrupt. */
        private const val NATIVE_WAIT_MS = 10L

        /** The version of those that the library has. */
        fun version(): Long = Functions.distkv_direct_version()

        private fun numbers(options: CallOptions?, expiry: Expiry?): LongArray {
            val numbers = LongArray(5)
            fun set(bit: Int, number: Long?) {
                numbers[bit + 1] = number ?: return
                numbers[0] += 1L shl bit
            }
            set(0, options?.timeoutMs)
            set(1, options?.ifRevision)
            set(2, expiry?.ttlMs)
            set(3, expiry?.lease)
            if (options?.ifAbsent == true) numbers[0] += 1L shl 4
            if (expiry?.keepTtl == true) numbers[0] += 1L shl 5
            return numbers
        }

        private suspend inline fun <T> call(owner: Any, start: (LongArray) -> Long, result: (LongArray) -> T): T {
            currentCoroutineContext().ensureActive()
            return call(owner, start, { call, answer -> await(call, answer) }, result)
        }

        private inline fun <T> callAtOnce(owner: Any, start: (LongArray) -> Long, result: (LongArray) -> T): T =
            call(owner, start, { _, _ -> }, result)

        private suspend fun await(call: Long, answer: LongArray) {
            if ((currentCoroutineContext()[ContinuationInterceptor] as? CallerThread)?.mayBlock == true) {
                Functions.distkv_direct_block(call, NATIVE_WAIT_MS, answer)
                if (answer[0] != UNDER_WAY) return
            }
            awaited { awaitNative { callback, data -> Functions.distkv_direct_wait(call, callback, data) } }
            Functions.distkv_direct_answer(call, answer)
        }

        /** [owner] keeps the address valid that [start] passes. [wait] fills in the answer if that is not ready at once. */
        private inline fun <T> call(
            owner: Any,
            start: (LongArray) -> Long,
            wait: (Long, LongArray) -> Unit,
            result: (LongArray) -> T,
        ): T {
            val answer = LongArray(5)
            val call = start(answer)
            Reference.reachabilityFence(owner)
            try {
                if (answer[0] == UNDER_WAY) wait(call, answer)
                if (answer[0] == 0L) return result(answer)
                throw DistkvException.of(answer[0].toInt(), bytes(answer).decodeToString(), answer[1].takeIf { it >= 0 })
            } finally {
                Functions.distkv_direct_end(call)
            }
        }

        private fun bytes(answer: LongArray): ByteArray = Pointer(answer[3]).getByteArray(0, answer[4].toInt())

        private inline fun <T> list(answer: LongArray, element: ByteBuffer.() -> T): List<T> {
            if (answer[1] == 0L) return emptyList()
            val buffer = Pointer(answer[3]).getByteBuffer(0, answer[4]).order(ByteOrder.BIG_ENDIAN)
            return List(answer[1].toInt()) { buffer.element() }
        }
    }
}
