package io.distkv.java

import io.distkv.Fence
import io.distkv.Lock
import java.util.concurrent.CompletableFuture

/** An acquired lock or a won election, renewed in the background by default. Any thread may use or release it. */
public class DistkvLock internal constructor(private val lock: Lock) : AutoCloseable {
    /** Makes a write fail once this lock is lost. Another process may use it. */
    public val fence: Fence get() = lock.fence

    /** The fencing token, which is greater than that of every earlier holder. */
    public val token: Long get() = lock.token

    /** Whether the lock may have expired or was released. */
    public val isLost: Boolean get() = lock.isLost

    /** Like [release], but throws [io.distkv.DistkvException.Conflict] if the lock was lost before its release. */
    override fun close(): Unit = uninterruptibly { lock.leave() }

    override fun toString(): String = lock.toString()

    // BEGIN GENERATED: java_lock

    /** Waits until [isLost] is true. */
    public fun awaitLoss(): Unit = blocking {
        lock.awaitLoss()
    }

    /** [awaitLoss] as a future. */
    public fun awaitLossAsync(): CompletableFuture<Void?> = future {
        lock.awaitLoss()
        null
    }

    /** Restarts the TTL, as `manualRenewal` requires. Fails if [isLost] is true. */
    public fun renew(): Unit = blocking {
        lock.renew()
    }

    /** [renew] as a future. */
    public fun renewAsync(): CompletableFuture<Void?> = future {
        lock.renew()
        null
    }

    /** Releases the lock, and returns whether it was still held. It cannot be cancelled. */
    public fun release(): Boolean = uninterruptibly {
        lock.release()
    }

    /** [release] as a future. */
    public fun releaseAsync(): CompletableFuture<Boolean> = future {
        lock.release()
    }
    // END GENERATED
}
