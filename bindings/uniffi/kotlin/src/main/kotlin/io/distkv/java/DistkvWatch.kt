package io.distkv.java

import io.distkv.Event
import io.distkv.Watch
import java.time.Duration
import java.util.concurrent.CompletableFuture
import kotlin.time.toKotlinDuration

/**
 * An active watch. Threads may share it, and each event goes to one of them. A wait that is interrupted, is cancelled or times
 * out loses no event and leaves the watch open. [Watch.next] lists the errors.
 */
public class DistkvWatch internal constructor(private val watch: Watch) :
    Iterable<Event>,
    AutoCloseable {
    /** The position after the last event taken, for [WatchOptions.cursor]. */
    public val cursor: String get() = watch.cursor

    /** Waits for an event and takes it. */
    public fun next(): Event = blocking { watch.next() }

    /** Like [next], but returns `null` after [maxWait]. If that is zero or negative, it does not wait. */
    public fun poll(maxWait: Duration): Event? = blockingOrNull(maxWait.toKotlinDuration()) { watch.next() }

    /** [next] as a future. */
    public fun nextAsync(): CompletableFuture<Event> = EventFuture(watch).start()

    /** Iterates over the events that have not been taken yet. `hasNext` blocks, and returns false after [close]. */
    override fun iterator(): Iterator<Event> = generateSequence { blocking { watch.nextUnlessClosed() } }.iterator()

    /** Stops the watch. It is idempotent and does not block. */
    override fun close(): Unit = watch.close()
}
