package io.distkv.java

import io.distkv.Change
import io.distkv.utf8

/** Creates the changes of [DistkvClient.batch] and [DistkvClient.commit]. */
public object Changes {
    /** Sets a key's value. Only a commit accepts an expiry. */
    @JvmStatic
    @JvmOverloads
    public fun put(key: ByteArray, value: ByteArray, options: ExpiryOptions = ExpiryOptions()): Change =
        Change.Put(key, value, options.values.ttl, options.values.lease).apply { keepTtl = options.values.keepTtl }

    /** The same for text. */
    @JvmStatic
    @JvmOverloads
    public fun put(key: String, value: ByteArray, options: ExpiryOptions = ExpiryOptions()): Change =
        put(key.utf8(), value, options)

    /** The same for text. */
    @JvmStatic
    @JvmOverloads
    public fun put(key: String, value: String, options: ExpiryOptions = ExpiryOptions()): Change = put(key, value.utf8(), options)

    /** Deletes a key. */
    @JvmStatic
    public fun delete(key: ByteArray): Change = Change.Delete(key)

    /** The same for text. */
    @JvmStatic
    public fun delete(key: String): Change = Change.Delete(key)

    /** Adds to an integer, as [DistkvTransaction.add] does. Only a commit accepts it. */
    @JvmStatic
    public fun add(key: ByteArray, by: Long): Change = Change.Add(key, by)

    /** The same for text. */
    @JvmStatic
    public fun add(key: String, by: Long): Change = Change.Add(key, by)
}
