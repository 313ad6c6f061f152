package io.distkv

import com.sun.jna.CallbackThreadInitializer
import com.sun.jna.Native
import io.distkv.ffi.CallException
import io.distkv.ffi.InternalException
import io.distkv.ffi.uniffiEnsureInitialized
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.withContext
import kotlin.coroutines.ContinuationInterceptor

/** The native library, which JNA takes out of the jar; loaded and checked at the first call. */
internal object Library {
    /** Loads it; from the second time on it only looks. */
    fun load(): Unit = loaded

    private val loaded: Unit by lazy { prepare(Direct::version) }

    /**
     * Loads it, and compares what it and the sources here think of each other, which nobody else does: two that do not fit
     * would read each other's memory wrongly.
     *
     * @param direct tells which version of the functions past uniffi it has.
     */
    fun prepare(direct: () -> Long) {
        try {
            uniffiEnsureInitialized()
            val found = direct()
            check(found == Direct.VERSION) { "it is of another build than this jar direct=`$found` expected=`${Direct.VERSION}`" }
            io.distkv.ffi.blockOnlySigpipe()
            // A thread of the library that calls back stays known to the JVM until it ends: to make it known each time takes
            // longer than most calls.
            Native.setCallbackThreadInitializer(Waiter.Callback, CallbackThreadInitializer(true, false, "distkv"))
        } catch (failed: LinkageError) {
            throw unusable(failed.cause ?: failed)
        } catch (differs: RuntimeException) {
            throw unusable(differs)
        }
    }

    private fun unusable(cause: Throwable): DistkvException {
        val platform = "${System.getProperty("os.name")} ${System.getProperty("os.arch")}"
        val error = DistkvException.Unsupported("the native library cannot be used platform=`$platform`: ${cause.message}")
        error.initCause(cause)
        return error
    }
}

/** The version of the native library. */
public fun version(): String = native { io.distkv.ffi.version() }

/** Makes a call of the generated code, and what it throws one of ours. */
internal inline fun <T> native(call: () -> T): T {
    Library.load()
    try {
        return call()
    } catch (failed: CallException.Failed) {
        throw DistkvException.of(failed.failure)
    } catch (defect: InternalException) {
        throw DistkvException.Internal(defect.message ?: "a call panicked")
    }
}

/**
 * The same for a call that is waited for. Its answer comes on a thread of the node. A coroutine that nobody dispatches would
 * go on there, where it keeps everybody else waiting and cannot close the node, so it goes on elsewhere.
 */
internal suspend fun <T> awaited(call: suspend () -> T): T =
    when (currentCoroutineContext()[ContinuationInterceptor]) {
        null, Dispatchers.Unconfined -> withContext(Dispatchers.Default) { native { call() } }
        else -> native { call() }
    }
