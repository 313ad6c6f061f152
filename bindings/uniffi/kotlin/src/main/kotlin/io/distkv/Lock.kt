package io.distkv

import io.distkv.ffi.LockHandle
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext

/**
 * An acquired lock or a won election. It is renewed in the background until it is released or its client is closed.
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

    /** Like [release], but blocks the thread. */
    override fun close() {
        client.held.remove(this)
        native { handle.releaseBlocking() }
    }

    override fun toString(): String = "Lock(key=${fence.key.decodeToString()}, token=$token)"
}
