package io.distkv

import io.distkv.ffi.Expiry
import io.distkv.ffi.TtlOptions
import kotlin.time.Duration

/**
 * The expiry of an existing key.
 *
 * @property revision the key's revision.
 * @property remaining the time until the key or its lease expires; `null` if it does not expire.
 * @property leased whether the key belongs to a lease.
 */
public class Ttl internal constructor(public val revision: Long, public val remaining: Duration?, public val leased: Boolean) {
    override fun toString(): String = "Ttl(revision=$revision, remaining=$remaining, leased=$leased)"
}

internal fun expiry(ttl: Duration?, lease: LeaseRef?, keepTtl: Boolean = false): Expiry =
    Expiry(ttl?.milliseconds(), lease?.id?.value, keepTtl)

internal fun ttlOptions(ttl: Duration?, keepTtl: Boolean?): TtlOptions = TtlOptions(ttl?.milliseconds(), keepTtl)
