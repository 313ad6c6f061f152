// Replaces the generated `uniffiRustCallAsync`, which waits for ever if a callback is lost. The generated calls choose these
// overloads because their error handlers are more specific.
package io.distkv.ffi

import io.distkv.awaitNative
import io.distkv.ffi.UNIFFI_RUST_FUTURE_POLL_READY as READY

internal suspend fun <T, F> uniffiRustCallAsync(
    future: Long,
    poll: (Long, UniffiRustFutureContinuationCallback, Long) -> Unit,
    complete: (Long, UniffiRustCallStatus) -> F,
    free: (Long) -> Unit,
    lift: (F) -> T,
    errors: CallException.ErrorHandler,
): T = awaitFuture(future, poll, complete, free, lift, errors)

internal suspend fun <T, F> uniffiRustCallAsync(
    future: Long,
    poll: (Long, UniffiRustFutureContinuationCallback, Long) -> Unit,
    complete: (Long, UniffiRustCallStatus) -> F,
    free: (Long) -> Unit,
    lift: (F) -> T,
    errors: UniffiNullRustCallStatusErrorHandler,
): T = awaitFuture(future, poll, complete, free, lift, errors)

private suspend fun <T, F, E : Exception> awaitFuture(
    future: Long,
    poll: (Long, UniffiRustFutureContinuationCallback, Long) -> Unit,
    complete: (Long, UniffiRustCallStatus) -> F,
    free: (Long) -> Unit,
    lift: (F) -> T,
    errors: UniffiRustCallStatusErrorHandler<E>,
): T {
    try {
        awaitNative { callback, data -> poll(future, callback, data) }
        // Only the generated function can convert the result. It does not suspend here.
        return uniffiRustCallAsync(future, { _, callback, data -> callback.callback(data, READY) }, complete, {}, lift, errors)
    } finally {
        free(future)
    }
}
