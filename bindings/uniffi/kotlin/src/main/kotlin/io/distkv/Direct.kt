package io.distkv

import com.sun.jna.Native
import com.sun.jna.Pointer
import io.distkv.ffi.ClientHandle
import io.distkv.ffi.UniffiRustFutureContinuationCallback
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import java.lang.ref.Reference

/**
 * Reads keys past the generated code, whose every call costs the JVM microseconds. `bindings/uniffi/src/direct.rs` says what
 * each function does; an answer is five numbers.
 */
internal class Direct(private val client: ClientHandle) {
    private val address = client.address()

    suspend fun get(key: ByteArray, timeoutMs: Long, consistency: Consistency, prefer: Prefer): Entry? {
        currentCoroutineContext().ensureActive()
        val answer = LongArray(5)
        val get = Functions.distkv_direct_get(
            address, key, key.size.toLong(), timeoutMs, consistency.ordinal.toLong(), prefer.ordinal.toLong(), answer,
        )
        // Until here the address had to hold.
        Reference.reachabilityFence(client)
        try {
            if (answer[0] == UNDER_WAY) {
                awaited { awaitNative { callback, data -> Functions.distkv_direct_wait(get, callback, data) } }
                Functions.distkv_direct_answer(get, answer)
            }
            val (code, revision, how, start, length) = answer
            val bytes = Pointer(start).getByteArray(0, length.toInt())
            if (code != 0L) throw DistkvException.of(code.toInt(), bytes.decodeToString(), null)
            return if (revision == 0L) null else Entry(bytes, revision, Consistency.entries[how.toInt()])
        } finally {
            Functions.distkv_direct_end(get)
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

        external fun distkv_direct_wait(get: Long, callback: UniffiRustFutureContinuationCallback, context: Long)

        external fun distkv_direct_answer(get: Long, answer: LongArray)

        external fun distkv_direct_end(get: Long)
    }

    companion object {
        /** The version of the functions that are declared here. */
        const val VERSION = 1L

        private const val UNDER_WAY = -1L

        /** The version of those that the library has. */
        fun version(): Long = Functions.distkv_direct_version()
    }
}
