// Builds the options of Client's calls and collects their results.
package io.distkv

import io.distkv.ffi.CallOptions
import io.distkv.ffi.Step
import io.distkv.ffi.UpdateHandle
import kotlin.time.Duration

internal fun reading(consistency: Consistency, prefer: Prefer, timeout: Duration?): CallOptions =
    CallOptions(timeout?.milliseconds(), consistency, prefer)

internal fun changing(timeout: Duration?, ifRevision: Long? = null, ifAbsent: Boolean = false): CallOptions =
    CallOptions(timeout?.milliseconds(), ifRevision = ifRevision, ifAbsent = ifAbsent)

/** Converts each answer. If some are failures, the first one is thrown with all of them. */
internal inline fun <A, T> all(answers: List<A>, one: (A) -> T): List<T> {
    val results = answers.map { answer -> runCatching { one(answer) } }
    val first = results.firstNotNullOfOrNull { it.exceptionOrNull() }
    if (first is DistkvException) first.answers = results
    return results.map { it.getOrThrow() }
}

/** Calls [change] on each value that the update reads, until it ends. Returns the new revision. */
internal suspend fun runUpdate(update: UpdateHandle, change: suspend (ByteArray?) -> ByteArray?): Long? {
    var made: ByteArray? = null
    while (true) {
        when (val step = awaited { update.next(made) }) {
            is Step.Found -> made = change(step.value)
            is Step.Over -> return step.revision
        }
    }
}
