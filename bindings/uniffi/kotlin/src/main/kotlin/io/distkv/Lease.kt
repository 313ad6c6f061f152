package io.distkv

import io.distkv.ffi.LeaseHandle
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import kotlin.contracts.ExperimentalContracts
import kotlin.contracts.InvocationKind
import kotlin.contracts.contract
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds

/** A [Lease] or its [LeaseId]. */
public sealed interface LeaseRef {
    /** The lease's id. */
    public val id: LeaseId
}

/** Identifies a lease in any process. */
public data class LeaseId(val value: Long) : LeaseRef {
    override val id: LeaseId get() = this
}

/**
 * A lease, whose keys are deleted when it ends. It is renewed in the background until it is revoked or its client is closed.
 *
 * Coroutines and threads may share it.
 */
public class Lease internal constructor(private val handle: LeaseHandle, private val client: Coordination) :
    LeaseRef,
    AutoCloseable {
    override val id: LeaseId = LeaseId(handle.id())

    /** How long the lease lasts without a renewal. */
    public val ttl: Duration = handle.ttlMs().milliseconds

    /** Whether the lease may have ended: it was not renewed for a whole [ttl], was revoked, or its client was closed. */
    public val isLost: Boolean get() = handle.isLost()

    /** Suspends until [isLost] is true. */
    public suspend fun awaitLoss(): Unit = awaited { handle.lost() }

    /** Ends the lease, and returns when its keys are deleted. It is idempotent and also runs in a cancelled coroutine. */
    public suspend fun revoke() {
        client.held.remove(this)
        withContext(NonCancellable) { awaited { handle.revoke() } }
    }

    /** Restarts the TTL, as `manualRenewal` requires. Throws [DistkvException.NotFound] if the lease may be lost. */
    public suspend fun renew(): Unit = unlessCancelled { handle.renew() }

    /** Runs [block] and closes the lease. Throws [DistkvException.InvalidArgument] if it was used or revoked before. */
    @OptIn(ExperimentalContracts::class)
    public inline fun <R> use(block: (Lease) -> R): R {
        contract { callsInPlace(block, InvocationKind.EXACTLY_ONCE) }
        return enter().use { block(this) }
    }

    @PublishedApi
    internal fun enter(): AutoCloseable = apply { native { handle.enter() } }

    /** Like [revoke], but blocks the thread. */
    override fun close() {
        client.held.remove(this)
        native { handle.revokeBlocking() }
    }

    override fun toString(): String = "Lease(id=${id.value}, ttl=$ttl)"
}
