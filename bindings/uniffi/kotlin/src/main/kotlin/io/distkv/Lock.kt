package io.distkv

import io.distkv.ffi.LockHandle
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import kotlin.contracts.ExperimentalContracts
import kotlin.contracts.InvocationKind
import kotlin.contracts.contract

/**
 * An acquired lock or a won election. By default it is renewed in the background, until its client is closed.
 *
 * Pass it as the `fence` of writes that must fail once it is lost. Coroutines and threads may share it.
 */
public class Lock internal constructor(private val handle: LockHandle, private val client: Coordination) :
    FenceRef,
    AutoCloseable {
    override val fence: Fence = handle.fence().let { Fence(it.key, it.token) }

    /** The fencing token, which is greater than that of every earlier holder. */
    public val token: Long get() = fence.token

    /** Whether the lock may be lost: it was not renewed for a whole TTL, was released, or its client was closed. */
    public val isLost: Boolean get() = handle.isLost()

    /** Suspends until [isLost] is true. */
    public suspend fun awaitLoss(): Unit = awaited { handle.lost() }

    /** Releases the lock or resigns, and returns whether it was still held. It also runs in a cancelled coroutine. */
    public suspend fun release(): Boolean {
        client.held.remove(this)
        return withContext(NonCancellable) { awaited { handle.release() } }
    }

    /** Like [close], but suspends. */
    internal suspend fun leave() {
        client.held.remove(this)
        withContext(NonCancellable) { awaited { handle.leave() } }
    }

    /** Restarts the TTL, as `manualRenewal` requires. Throws [DistkvException.Conflict] if the lock may be lost. */
    public suspend fun renew(): Unit = unlessCancelled { handle.renew() }

    /** Runs [block] and closes the lock. Throws [DistkvException.InvalidArgument] if it was used or released before. */
    @OptIn(ExperimentalContracts::class)
    public inline fun <R> use(block: (Lock) -> R): R {
        contract { callsInPlace(block, InvocationKind.EXACTLY_ONCE) }
        return enter().use { block(this) }
    }

    @PublishedApi
    internal fun enter(): AutoCloseable = apply { native { handle.enter() } }

    /** Like [release], but blocks the thread, and throws [DistkvException.Conflict] if the lock was lost before its release. */
    override fun close() {
        client.held.remove(this)
        native { handle.leaveBlocking() }
    }

    override fun toString(): String = "Lock(key=${fence.key.decodeToString()}, token=$token)"
}
