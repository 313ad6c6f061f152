package io.distkv

import io.distkv.ffi.electionKey
import io.distkv.ffi.lockKey
import io.distkv.ffi.Fence as NativeFence

/** A [Lock] or its [Fence]. */
public sealed interface FenceRef {
    /** The fence for writes that depend on the lock. */
    public val fence: Fence
}

/**
 * Identifies one acquisition of a lock. A write with a fence throws [DistkvException.Conflict] once that lock is lost.
 * It is plain data, so another process may use it.
 *
 * @property key the key that stores the lock.
 * @property token the holder's [Lock.token].
 */
public class Fence(public val key: ByteArray, public val token: Long) : FenceRef {
    override val fence: Fence get() = this

    override fun equals(other: Any?): Boolean = other is Fence && token == other.token && key.contentEquals(other.key)

    override fun hashCode(): Int = 31 * key.contentHashCode() + token.hashCode()

    override fun toString(): String = "Fence(key=${key.decodeToString()}, token=$token)"

    public companion object {
        /** The fence of the lock holder with this token. */
        @JvmStatic
        public fun ofLock(name: ByteArray, token: Long): Fence = Fence(native { lockKey(name) }, token)

        /** The same for text. */
        @JvmStatic
        public fun ofLock(name: String, token: Long): Fence = ofLock(name.utf8(), token)

        /** The fence of the election leader with this token. */
        @JvmStatic
        public fun ofElection(name: ByteArray, token: Long): Fence = Fence(native { electionKey(name) }, token)

        /** The same for text. */
        @JvmStatic
        public fun ofElection(name: String, token: Long): Fence = ofElection(name.utf8(), token)
    }
}

internal fun FenceRef.toNative(): NativeFence = NativeFence(fence.key, fence.token)

/** The default of `fence` arguments. `null` is refused, because it may come from a failed `tryLock`. */
internal val NO_FENCE: FenceRef = Fence(ByteArray(0), 0)

internal fun fenceArgument(fence: FenceRef?): NativeFence? {
    if (fence == null) {
        throw DistkvException.InvalidArgument("the fence is null; check that the lock was acquired, or omit the argument")
    }
    return fence.takeUnless { it === NO_FENCE }?.toNative()
}
