package io.distkv

import io.distkv.ffi.Cancel
import io.distkv.ffi.ClientHandle
import io.distkv.ffi.Disposable
import io.distkv.ffi.LockHandle
import io.distkv.ffi.WatchOptions
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import java.util.concurrent.ConcurrentHashMap
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

internal val DEFAULT_TTL = 10.seconds

/** The operations of [Client] for watches, TTLs, leases, locks and elections. */
public sealed class Coordination {
    internal abstract val handle: ClientHandle
    internal abstract val direct: Direct

    /** The leases and locks in use. Without these references, garbage collection would end them at an arbitrary time. */
    internal val held: MutableSet<AutoCloseable> = ConcurrentHashMap.newKeySet()

    /**
     * Watches one [key] or all keys with a [prefix]. The watch is active when this returns, and must be closed.
     *
     * @param initial first deliver the existing keys in key order, then the changes, with no gap.
     * @param markSynced deliver one [Event.synced] marker once the watch has caught up with the state at its start.
     * @param cursor resume after the event with this [Event.cursor]; [initial] is then ignored.
     * @param timeout applies only to opening the watch.
     */
    public suspend fun watch(
        key: ByteArray? = null,
        prefix: ByteArray? = null,
        initial: Boolean = false,
        markSynced: Boolean = false,
        cursor: String? = null,
        timeout: Duration? = null,
    ): Watch {
        val options = WatchOptions(key, prefix, initial, markSynced, cursor, timeout?.milliseconds())
        return Watch(acquired { handle.watch(options, it) }, this)
    }

    /** The same for text. */
    public suspend fun watch(
        key: String? = null,
        prefix: String? = null,
        initial: Boolean = false,
        markSynced: Boolean = false,
        cursor: String? = null,
        timeout: Duration? = null,
    ): Watch = watch(key?.utf8(), prefix?.utf8(), initial, markSynced, cursor, timeout)

    /**
     * Sets the value of a key, with an expiry or a fence, and returns the new revision.
     *
     * @param ttl delete the key after this time. A put without [ttl] or [lease] clears the key's expiry.
     * @param lease delete the key when this lease ends; [DistkvException.NotFound] if it has ended.
     * @param fence write only while this lock is held; otherwise [DistkvException.Conflict]. `null` is refused.
     */
    public suspend fun put(
        key: ByteArray,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
    ): Long = direct.put(key, value, expiry(ttl, lease), fence, changing(timeout, ifRevision, ifAbsent))

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
    ): Long = put(key.utf8(), value.utf8(), ifRevision, ifAbsent, timeout, ttl, lease, fence)

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
    ): Long = put(key.utf8(), value, ifRevision, ifAbsent, timeout, ttl, lease, fence)

    /** The same for text. */
    public suspend fun put(
        key: ByteArray,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
        ttl: Duration? = null,
        lease: LeaseRef? = null,
        fence: FenceRef? = NO_FENCE,
    ): Long = put(key, value.utf8(), ifRevision, ifAbsent, timeout, ttl, lease, fence)

    /** Removes a key while the lock of [fence] is held, and returns whether it existed. */
    public suspend fun delete(
        key: ByteArray,
        ifRevision: Long? = null,
        timeout: Duration? = null,
        fence: FenceRef? = NO_FENCE,
    ): Boolean = unlessCancelled { handle.deleteWith(key, fenceArgument(fence), changing(timeout, ifRevision)) }

    /** The same for text. */
    public suspend fun delete(
        key: String,
        ifRevision: Long? = null,
        timeout: Duration? = null,
        fence: FenceRef? = NO_FENCE,
    ): Boolean = delete(key.utf8(), ifRevision, timeout, fence)

    /** Applies all [writes] atomically if all [checks] hold and the lock of [fence] is held. */
    public suspend fun commit(
        checks: Iterable<Check>,
        writes: Iterable<Change>,
        timeout: Duration? = null,
        fence: FenceRef? = NO_FENCE,
    ): List<Changed> = unlessCancelled {
        handle.commit(checks.map(Check::native), writes.map(Change::toWrite), fenceArgument(fence), changing(timeout))
    }.map { it.orThrow() }

    /** The expiry of a key; `null` if the key is absent. */
    public suspend fun ttl(key: ByteArray, timeout: Duration? = null): Ttl? =
        awaited { handle.ttl(key, changing(timeout)) }?.let { Ttl(it.revision, it.remainingMs?.milliseconds, it.leased) }

    /** The same for text. */
    public suspend fun ttl(key: String, timeout: Duration? = null): Ttl? = ttl(key.utf8(), timeout)

    /** Renews a key's TTL, or removes it if [ttl] is `null`, and returns whether the key exists. The revision is unchanged. */
    public suspend fun setTtl(key: ByteArray, ttl: Duration?, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        unlessCancelled { handle.setTtl(key, ttl?.milliseconds(), changing(timeout, ifRevision)) }

    /** The same for text. */
    public suspend fun setTtl(key: String, ttl: Duration?, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        setTtl(key.utf8(), ttl, ifRevision, timeout)

    /** Grants a lease, which is renewed in the background. [ttl] is at least 100 ms. */
    public suspend fun lease(ttl: Duration = DEFAULT_TTL, timeout: Duration? = null): Lease =
        lease(ttl, timeout, manualRenewal = false)

    /** With [manualRenewal], only [Lease.renew] renews the lease, so a holder that hangs loses it. */
    public suspend fun lease(ttl: Duration = DEFAULT_TTL, timeout: Duration? = null, manualRenewal: Boolean = false): Lease =
        Lease(acquired { handle.lease(ttl.milliseconds(), manualRenewal, changing(timeout), it) }, this).also(held::add)

    /** Runs [body] with a new [lease], and revokes that when [body] returns, throws or is cancelled. */
    public suspend fun <T> withLease(ttl: Duration = DEFAULT_TTL, timeout: Duration? = null, body: suspend (Lease) -> T): T =
        lease(ttl, timeout).useSuspending(Lease::revoke, body)

    /** The same with the option of [lease]. */
    public suspend fun <T> withLease(
        ttl: Duration = DEFAULT_TTL,
        timeout: Duration? = null,
        manualRenewal: Boolean = false,
        body: suspend (Lease) -> T,
    ): T = lease(ttl, timeout, manualRenewal).useSuspending(Lease::revoke, body)

    /** Ends a lease of any process and deletes its keys. It is idempotent. */
    public suspend fun revokeLease(id: LeaseId, timeout: Duration? = null): Unit =
        unlessCancelled { handle.revokeLease(id.value, changing(timeout)) }

    /**
     * Suspends until it has acquired a lock. Locks are not reentrant.
     *
     * @param ttl how long the lock outlives a holder that has failed; at least 100 ms.
     * @param wait throw [DistkvException.Conflict] after this time; `null` waits indefinitely.
     */
    public suspend fun lock(name: ByteArray, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        lock(name, ttl, wait, label = null)

    /** The same for text. */
    public suspend fun lock(name: String, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        lock(name.utf8(), ttl, wait)

    /**
     * The same with options.
     *
     * @param label up to 256 bytes that describe the holder to callers whose wait times out.
     * @param manualRenewal only [Lock.renew] renews the lock, so a holder that hangs loses it.
     */
    public suspend fun lock(
        name: ByteArray,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        label: String? = null,
        manualRenewal: Boolean = false,
    ): Lock = hold(acquired { handle.lock(name, ttl.milliseconds(), wait?.milliseconds(), label, manualRenewal, it) })

    /** The same for text. */
    public suspend fun lock(
        name: String,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        label: String? = null,
        manualRenewal: Boolean = false,
    ): Lock = lock(name.utf8(), ttl, wait, label, manualRenewal)

    /** Acquires a lock if it is free; otherwise returns `null`. */
    public suspend fun tryLock(name: ByteArray, ttl: Duration = DEFAULT_TTL): Lock? = tryLock(name, ttl, label = null)

    /** The same for text. */
    public suspend fun tryLock(name: String, ttl: Duration = DEFAULT_TTL): Lock? = tryLock(name.utf8(), ttl)

    /** The same with the options of [lock]. */
    public suspend fun tryLock(
        name: ByteArray,
        ttl: Duration = DEFAULT_TTL,
        label: String? = null,
        manualRenewal: Boolean = false,
    ): Lock? = acquired { handle.tryLock(name, ttl.milliseconds(), label, manualRenewal, it) }?.let(::hold)

    /** The same for text. */
    public suspend fun tryLock(
        name: String,
        ttl: Duration = DEFAULT_TTL,
        label: String? = null,
        manualRenewal: Boolean = false,
    ): Lock? = tryLock(name.utf8(), ttl, label, manualRenewal)

    /**
     * Runs [body] with a [lock], and releases that when [body] returns, throws or is cancelled.
     *
     * Losing the lock does not cancel [body]: fence its writes, or use [Lock.awaitLoss]. If [body] then returns, this throws
     * [DistkvException.Conflict].
     */
    public suspend fun <T> withLock(
        name: ByteArray,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        body: suspend (Lock) -> T,
    ): T = lock(name, ttl, wait).useSuspending(Lock::leave, body)

    /** The same for text. */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        body: suspend (Lock) -> T,
    ): T = withLock(name.utf8(), ttl, wait, body)

    /** The same with the options of [lock]. */
    public suspend fun <T> withLock(
        name: ByteArray,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        label: String? = null,
        manualRenewal: Boolean = false,
        body: suspend (Lock) -> T,
    ): T = lock(name, ttl, wait, label, manualRenewal).useSuspending(Lock::leave, body)

    /** The same for text. */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        label: String? = null,
        manualRenewal: Boolean = false,
        body: suspend (Lock) -> T,
    ): T = withLock(name.utf8(), ttl, wait, label, manualRenewal, body)

    /** Suspends until elected, and publishes [value] as the leader's. [Lock.release] resigns. Otherwise like [lock]. */
    public suspend fun campaign(name: ByteArray, value: ByteArray, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        campaign(name, value, ttl, wait, manualRenewal = false)

    /** The same for text. */
    public suspend fun campaign(name: String, value: String, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        campaign(name.utf8(), value.utf8(), ttl, wait)

    /** The same for text. */
    public suspend fun campaign(name: String, value: ByteArray, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        campaign(name.utf8(), value, ttl, wait)

    /** The same for text. */
    public suspend fun campaign(name: ByteArray, value: String, ttl: Duration = DEFAULT_TTL, wait: Duration? = null): Lock =
        campaign(name, value.utf8(), ttl, wait)

    /** The same with [manualRenewal], as for [lock]. */
    public suspend fun campaign(
        name: ByteArray,
        value: ByteArray,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        manualRenewal: Boolean = false,
    ): Lock = hold(acquired { handle.campaign(name, value, ttl.milliseconds(), wait?.milliseconds(), manualRenewal, it) })

    /** The same for text. */
    public suspend fun campaign(
        name: String,
        value: String,
        ttl: Duration = DEFAULT_TTL,
        wait: Duration? = null,
        manualRenewal: Boolean = false,
    ): Lock = campaign(name.utf8(), value.utf8(), ttl, wait, manualRenewal)

    /** The value of an election's leader, with its token as the revision; `null` if there is no leader. */
    public suspend fun leader(name: ByteArray, timeout: Duration? = null): Entry? =
        awaited { handle.leader(name, changing(timeout)) }?.let { Entry(it.value, it.revision, it.consistency) }

    /** The same for text. */
    public suspend fun leader(name: String, timeout: Duration? = null): Entry? = leader(name.utf8(), timeout)

    /** Watches an election: first the current leader, if any, then each change. A `null` value means no leader. */
    public suspend fun observe(name: ByteArray, timeout: Duration? = null): Watch =
        Watch(acquired { handle.observe(name, changing(timeout), it) }, this)

    /** The same for text. */
    public suspend fun observe(name: String, timeout: Duration? = null): Watch = observe(name.utf8(), timeout)

    private fun hold(lock: LockHandle): Lock = Lock(lock, this).also(held::add)
}

/**
 * Like [unlessCancelled], but frees a handle that arrives together with a cancellation, so that no lock stays held. The generated
 * call would leak that handle if it were cancelled itself, so it runs to its end and is cancelled through a token.
 */
internal suspend fun <T : Disposable?> acquired(call: suspend (Cancel) -> T): T {
    var handle: T? = null
    val cancel = native { Cancel() }
    val result =
        runCatching {
            coroutineScope {
                ensureActive()
                val forward =
                    launch(Dispatchers.Unconfined, CoroutineStart.UNDISPATCHED) {
                        try {
                            awaitCancellation()
                        } finally {
                            cancel.cancel()
                        }
                    }
                val outcome = runCatching { withContext(NonCancellable) { awaited { call(cancel).also { handle = it } } } }
                forward.cancel(null)
                ensureActive()
                outcome.getOrThrow()
            }
        }
    cancel.destroy()
    return result.onFailure { handle?.destroy() }.getOrThrow()
}

/** Like [use], with a suspending [close]. */
private suspend fun <R, T> R.useSuspending(close: suspend (R) -> Unit, body: suspend (R) -> T): T {
    val outcome = runCatching { body(this) }
    runCatching { close(this) }.onFailure { outcome.exceptionOrNull()?.addSuppressed(it) ?: throw it }
    return outcome.getOrThrow()
}
