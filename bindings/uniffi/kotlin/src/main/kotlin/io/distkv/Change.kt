package io.distkv

import io.distkv.ffi.Write
import kotlin.time.Duration
import io.distkv.ffi.Change as NativeChange
import io.distkv.ffi.Changed as NativeChanged

/** One change of a batch. Text is encoded as UTF-8. */
public sealed interface Change {
    /** Sets the value of a key. Only [Client.commit] accepts a [ttl], a [lease] or [keepTtl]. */
    public class Put(
        public val key: ByteArray,
        public val value: ByteArray,
        public val ttl: Duration? = null,
        public val lease: LeaseRef? = null,
    ) : Change {
        /** Whether the key keeps its TTL or lease. */
        public var keepTtl: Boolean = false
            internal set

        public constructor(key: ByteArray, value: ByteArray, keepTtl: Boolean) : this(key, value) {
            this.keepTtl = keepTtl
        }
        public constructor(key: String, value: String, keepTtl: Boolean) : this(key.utf8(), value.utf8(), keepTtl)
        public constructor(key: String, value: ByteArray, keepTtl: Boolean) : this(key.utf8(), value, keepTtl)
        public constructor(key: ByteArray, value: String, keepTtl: Boolean) : this(key, value.utf8(), keepTtl)
        public constructor(key: ByteArray, value: ByteArray) : this(key, value, null, null)
        public constructor(key: String, value: String) : this(key.utf8(), value.utf8())
        public constructor(key: String, value: ByteArray) : this(key.utf8(), value)
        public constructor(key: ByteArray, value: String) : this(key, value.utf8())
        public constructor(key: String, value: String, ttl: Duration? = null, lease: LeaseRef? = null) :
            this(key.utf8(), value.utf8(), ttl, lease)
        public constructor(key: String, value: ByteArray, ttl: Duration? = null, lease: LeaseRef? = null) :
            this(key.utf8(), value, ttl, lease)
        public constructor(key: ByteArray, value: String, ttl: Duration? = null, lease: LeaseRef? = null) :
            this(key, value.utf8(), ttl, lease)
    }

    /** Deletes a key. */
    public class Delete(public val key: ByteArray) : Change {
        public constructor(key: String) : this(key.utf8())
    }

    /** Adds to an integer, as [Transaction.add] does. Only [Client.commit] accepts it, and its result is that of a put. */
    public class Add(public val key: ByteArray, public val by: Long = 1) : Change {
        public constructor(key: String, by: Long = 1) : this(key.utf8(), by)
    }
}

/** The result of one change in a batch. */
public sealed interface Changed {
    /** The value was written, with this revision. */
    public data class Put(val revision: Long) : Changed

    /** The key was deleted; `existed` is false if it was already absent. */
    public data class Deleted(val existed: Boolean) : Changed
}

/** Converts a change for a batch, which cannot set an expiry. */
internal fun Change.toNative(): NativeChange {
    if (this is Change.Put && (ttl != null || lease != null || keepTtl)) {
        throw DistkvException.InvalidArgument("a batch cannot set a ttl or a lease: use commit or put")
    }
    return toWrite().change
}

/** Converts a change for a commit. */
internal fun Change.toWrite(): Write = when (this) {
    is Change.Put -> Write(NativeChange.Put(key, value), expiry(ttl, lease, keepTtl))
    is Change.Delete -> Write(NativeChange.Delete(key), expiry(null, null))
    is Change.Add -> Write(NativeChange.Add(key, by), expiry(null, null))
}

/** Throws what the change failed with. */
internal fun NativeChanged.orThrow(): Changed = when (this) {
    is NativeChanged.Put -> Changed.Put(revision)
    is NativeChanged.Deleted -> Changed.Deleted(existed)
    is NativeChanged.Failed -> throw DistkvException.of(failure)
}
