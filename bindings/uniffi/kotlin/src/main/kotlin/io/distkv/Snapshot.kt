package io.distkv

import kotlinx.coroutines.flow.Flow
import kotlin.time.Duration

/**
 * The state of all keys at one instant, from [Client.snapshot]. It holds no lock, and has no limit on the keys that are read.
 * Any number of threads and coroutines may use it at once.
 *
 * The nodes keep the values that are replaced meanwhile, so close it after its use. It also ends after 10 minutes without a
 * read, and if a node that holds a part of it stops. Reads then throw [DistkvException.Unavailable].
 */
public class Snapshot internal constructor(internal val client: Client) : AutoCloseable {
    /** As [Client.get]. */
    public suspend fun get(key: ByteArray, timeout: Duration? = null): ByteArray? = client.get(key, timeout = timeout)

    /** The same for text. */
    public suspend fun get(key: String, timeout: Duration? = null): ByteArray? = get(key.utf8(), timeout)

    /** As [Client.getString]. */
    public suspend fun getString(key: ByteArray, timeout: Duration? = null): String? = get(key, timeout)?.text()

    /** The same for text. */
    public suspend fun getString(key: String, timeout: Duration? = null): String? = getString(key.utf8(), timeout)

    /** As [Client.getMany]. */
    public suspend fun getMany(keys: Iterable<ByteArray>, timeout: Duration? = null): List<ByteArray?> =
        client.getMany(keys, timeout = timeout)

    /** The same for text. */
    @JvmName("getManyOfText")
    public suspend fun getMany(keys: Iterable<String>, timeout: Duration? = null): List<ByteArray?> =
        getMany(keys.map(String::utf8), timeout)

    /** As [Client.scan]. Collect the flow before the snapshot is closed. */
    public fun scan(
        prefix: ByteArray,
        start: ByteArray? = null,
        end: ByteArray? = null,
        after: ByteArray? = null,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        timeout: Duration? = null,
    ): Flow<Item> = client.scan(prefix, start, end, reverse, limit, keysOnly, timeout = timeout, after = after)

    /** The same for text. */
    public fun scan(
        prefix: String = "",
        start: String? = null,
        end: String? = null,
        after: String? = null,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        timeout: Duration? = null,
    ): Flow<Item> = scan(prefix.utf8(), start?.utf8(), end?.utf8(), after?.utf8(), reverse, limit, keysOnly, timeout)

    /** As [Client.count]. */
    public suspend fun count(prefix: ByteArray, timeout: Duration? = null): Long = client.count(prefix, timeout = timeout)

    /** The same for text. */
    public suspend fun count(prefix: String = "", timeout: Duration? = null): Long = count(prefix.utf8(), timeout)

    /** Ends the snapshot and its scans. Closing twice is not an error. */
    override fun close(): Unit = client.close()
}
