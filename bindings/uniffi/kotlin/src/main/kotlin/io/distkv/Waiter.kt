package io.distkv

import io.distkv.ffi.UNIFFI_RUST_FUTURE_POLL_READY
import io.distkv.ffi.UniffiRustFutureContinuationCallback
import kotlinx.coroutines.CancellableContinuation
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.CoroutineExceptionHandler
import kotlinx.coroutines.ExperimentalCoroutinesApi
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.suspendCancellableCoroutine
import java.util.concurrent.atomic.AtomicReference
import kotlin.coroutines.ContinuationInterceptor
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.resume

/**
 * Suspends until a native call is complete. [poll] asks for one callback, which comes at once if the call is complete.
 *
 * The core ends each call by its deadline and keeps the result, but a callback is lost if the heap is full. So a call that waits
 * also polls every second. It gets its real result, and needs no second deadline.
 */
internal suspend fun awaitNative(poll: (UniffiRustFutureContinuationCallback, Long) -> Unit): Unit =
    Waiter(currentCoroutineContext()).await(poll)

/**
 * The exception handler of a Java call. It fails the call after an error that the coroutine could not pass on, for lack of
 * memory, so it must not allocate.
 */
internal interface CallFailureHandler : CoroutineExceptionHandler {
    override val key: CoroutineContext.Key<*> get() = CoroutineExceptionHandler
}

internal class Waiter(private val context: CoroutineContext) : Handoff() {
    private val dispatcher = context[ContinuationInterceptor] as? CoroutineDispatcher
    private val onFailure = context[CoroutineExceptionHandler] as? CallFailureHandler
    private val suspended = AtomicReference<CancellableContinuation<Unit>?>()

    /** The argument of the latest poll's callback. Its lowest bit alternates. */
    private var data = id

    @Volatile
    private var pollingThread: Thread? = null

    @Volatile
    private var woken = false

    @Volatile
    private var complete = false

    suspend fun await(poll: (UniffiRustFutureContinuationCallback, Long) -> Unit) {
        register()
        try {
            while (!complete) {
                suspendCancellableCoroutine { continuation ->
                    woken = false
                    data = data xor 1
                    pollingThread = Thread.currentThread()
                    poll(Callback, data)
                    pollingThread = null
                    suspended.set(continuation)
                    submitted.set(false)
                    if (woken || complete) {
                        submitted.set(true)
                        suspended.getAndSet(null)?.resume(Unit)
                    }
                }
            }
        } finally {
            unregister()
        }
    }

    private fun wake(data: Long, pollResult: Byte) {
        val polling = pollingThread === Thread.currentThread()
        // A poll calls the unused callback of the previous one, which says nothing about the call.
        if (polling && data != this.data) return
        if (pollResult == UNIFFI_RUST_FUTURE_POLL_READY) complete = true
        woken = true
        if (!polling) submit()
    }

    /** `resume` would also dispatch, but cannot be repeated if that fails. */
    override fun dispatch() = if (dispatcher?.isDispatchNeeded(context) == true) dispatcher.dispatch(context, this) else run()

    @OptIn(ExperimentalCoroutinesApi::class)
    override fun run() {
        val continuation = suspended.getAndSet(null) ?: return
        try {
            with(continuation) { if (dispatcher == null) resume(Unit) else dispatcher.resumeUndispatched(Unit) }
        } catch (error: Throwable) {
            unregister()
            onFailure?.handleException(context, error) ?: throw error
        }
    }

    object Callback : UniffiRustFutureContinuationCallback {
        override fun callback(data: Long, pollResult: Byte) {
            (find(data and 1L.inv()) as Waiter?)?.wake(data, pollResult)
        }
    }
}
