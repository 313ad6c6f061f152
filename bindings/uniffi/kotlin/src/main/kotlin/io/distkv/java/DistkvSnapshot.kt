package io.distkv.java

import io.distkv.Item
import io.distkv.Snapshot
import io.distkv.utf8
import java.time.Duration
import java.util.concurrent.CompletableFuture
import java.util.stream.Stream
import kotlin.time.toKotlinDuration

/** The Java form of [Snapshot]: the state of all keys at one instant. It is thread-safe. Close it after its use. */
public class DistkvSnapshot internal constructor(private val snapshot: Snapshot) : AutoCloseable {
    /** As [DistkvClient.scan]. Read the stream before the snapshot is closed. */
    @JvmOverloads
    public fun scan(prefix: ByteArray, options: ScanOptions = ScanOptions()): Stream<Item> =
        Scan(snapshot.client, prefix, options).stream()

    /** The same for text. */
    @JvmOverloads
    public fun scan(prefix: String, options: ScanOptions = ScanOptions()): Stream<Item> = scan(prefix.utf8(), options)

    /** Ends the snapshot and its scans. It is idempotent. */
    override fun close(): Unit = snapshot.close()

    // BEGIN GENERATED: java_snapshot

    /** Returns a key's value, or `null` if it is absent. */
    @JvmOverloads
    public fun get(key: ByteArray, timeout: Duration? = null): ByteArray? = blocking {
        snapshot.get(key = key, timeout = timeout?.toKotlinDuration())
    }

    /** [get] as a future. */
    @JvmOverloads
    public fun getAsync(key: ByteArray, timeout: Duration? = null): CompletableFuture<ByteArray?> = future {
        snapshot.get(key = key, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun get(key: String, timeout: Duration? = null): ByteArray? = blocking {
        snapshot.get(key = key.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [get] as a future. */
    @JvmOverloads
    public fun getAsync(key: String, timeout: Duration? = null): CompletableFuture<ByteArray?> = future {
        snapshot.get(key = key.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** Like [get], but decodes the value as UTF-8. */
    @JvmOverloads
    public fun getString(key: ByteArray, timeout: Duration? = null): String? = blocking {
        snapshot.getString(key = key, timeout = timeout?.toKotlinDuration())
    }

    /** [getString] as a future. */
    @JvmOverloads
    public fun getStringAsync(key: ByteArray, timeout: Duration? = null): CompletableFuture<String?> = future {
        snapshot.getString(key = key, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun getString(key: String, timeout: Duration? = null): String? = blocking {
        snapshot.getString(key = key.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [getString] as a future. */
    @JvmOverloads
    public fun getStringAsync(key: String, timeout: Duration? = null): CompletableFuture<String?> = future {
        snapshot.getString(key = key.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** Returns each key's value, or `null` where it is absent. */
    @JvmOverloads
    public fun getMany(keys: Collection<String>, timeout: Duration? = null): List<ByteArray?> = blocking {
        snapshot.getMany(keys = keys, timeout = timeout?.toKotlinDuration())
    }

    /** [getMany] as a future. */
    @JvmOverloads
    public fun getManyAsync(keys: Collection<String>, timeout: Duration? = null): CompletableFuture<List<ByteArray?>> = future {
        snapshot.getMany(keys = keys, timeout = timeout?.toKotlinDuration())
    }

    /** Returns each key's value, or `null` where it is absent. */
    @JvmOverloads
    public fun getMany(keys: Iterable<ByteArray>, timeout: Duration? = null): List<ByteArray?> = blocking {
        snapshot.getMany(keys = keys, timeout = timeout?.toKotlinDuration())
    }

    /** [getMany] as a future. */
    @JvmOverloads
    public fun getManyAsync(keys: Iterable<ByteArray>, timeout: Duration? = null): CompletableFuture<List<ByteArray?>> = future {
        snapshot.getMany(keys = keys, timeout = timeout?.toKotlinDuration())
    }

    /** Returns the number of keys with a prefix. */
    @JvmOverloads
    public fun count(prefix: ByteArray, timeout: Duration? = null): Long = blocking {
        snapshot.count(prefix = prefix, timeout = timeout?.toKotlinDuration())
    }

    /** [count] as a future. */
    @JvmOverloads
    public fun countAsync(prefix: ByteArray, timeout: Duration? = null): CompletableFuture<Long> = future {
        snapshot.count(prefix = prefix, timeout = timeout?.toKotlinDuration())
    }

    /** The same for text. */
    @JvmOverloads
    public fun count(prefix: String, timeout: Duration? = null): Long = blocking {
        snapshot.count(prefix = prefix.utf8(), timeout = timeout?.toKotlinDuration())
    }

    /** [count] as a future. */
    @JvmOverloads
    public fun countAsync(prefix: String, timeout: Duration? = null): CompletableFuture<Long> = future {
        snapshot.count(prefix = prefix.utf8(), timeout = timeout?.toKotlinDuration())
    }
    // END GENERATED
}
