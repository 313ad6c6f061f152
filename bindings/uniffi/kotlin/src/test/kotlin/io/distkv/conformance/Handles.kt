package io.distkv.conformance

import io.distkv.ClaimedJob
import io.distkv.Client
import io.distkv.Entry
import io.distkv.Event
import io.distkv.Lease
import io.distkv.Lock
import io.distkv.Ttl
import io.distkv.Watch
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.withTimeoutOrNull
import java.util.Arrays
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.ConcurrentLinkedQueue
import kotlin.math.ceil
import kotlin.time.Duration.Companion.seconds

/** The result of a script's `ttl`. */
class Expires(ttl: Ttl) {
    val expires: Boolean = ttl.remaining != null
    val leased: Boolean = ttl.leased
    val seconds: Double? = ttl.remaining?.let { ceil(it / 100.seconds) * 100 }
}

/** The watches, leases, locks and jobs of one script, by name. */
class Handles : AutoCloseable {
    private val named = ConcurrentHashMap<String, Any>()
    private val opened = ConcurrentLinkedQueue<AutoCloseable>()
    private val lastEvents = ConcurrentHashMap<Watch, Event>()

    /** Makes a script's call on a client, or on the handle that it names. */
    suspend fun call(client: Client, verb: String, arguments: Map<String, Any?>): Any? = when (verb) {
        "lease", "lock", "try_lock", "campaign", "watch", "observe" -> {
            val handle = begin(client, verb, resolved(arguments - "handle")) as AutoCloseable?
            if (handle != null) {
                opened += handle
                named[arguments["handle"] as String] = handle
            }
            (handle as? Lock)?.token
        }

        "claim" -> begin(client.queue(bytes(arguments["queue"])), verb, arguments - "handle" - "queue")
            ?.also { named[arguments["handle"] as String] = it }

        "revoke", "release", "ack", "retry", "renew", "is_lost" -> begin(find(arguments["handle"]), verb, arguments - "handle")

        "release_job", "fail_job" -> begin(find<ClaimedJob>(arguments["handle"]), verb.removeSuffix("_job"), arguments - "handle")

        "work" -> work(client, arguments)

        "wait_lost" -> inTime { begin(find(arguments["handle"]), "await_loss", arguments - "handle") }

        "unwatch" -> begin(find<Watch>(arguments["handle"]), "close", arguments - "handle")

        "events" -> events(arguments)

        "ttl" -> (begin(client, verb, arguments) as Ttl?)?.let(::Expires)

        "leader" -> (begin(client, verb, arguments) as Entry?)?.value

        else -> begin(client, verb, resolved(arguments))
    }

    /** Replaces the names of handles with the handles. */
    private fun resolved(arguments: Map<String, Any?>): Map<String, Any?> = arguments.entries.associate { (name, value) ->
        when (name) {
            "lease" -> name to find<Lease>(value)
            "fence" -> name to find<Lock>(value)
            "cursor_of" -> "cursor" to lastEvents.getValue(find(value)).cursor
            "writes", "body" -> name to (value as List<*>).map { action(it as List<*>) }
            else -> name to value
        }
    }

    private fun action(action: List<*>): List<*> = when (action.first()) {
        "put_lease" -> action.dropLast(1) + find<Lease>(action.last())
        "fence" -> action.dropLast(1) + find<Lock>(action.last())
        "ack" -> action.dropLast(1) + find<ClaimedJob>(action.last())
        else -> action
    }

    private suspend fun events(arguments: Map<String, Any?>): List<List<ByteArray?>> {
        arguments.allowOnly("handle", "count")
        val watch = find<Watch>(arguments["handle"])
        val count = (arguments["count"] as Long).toInt()
        val taken = inTime { watch.events.take(count).toList() }
        // The flow of a closed watch completes, and `next` reports why.
        val events = taken + List(count - taken.size) { watch.next() }
        lastEvents[watch] = events.last()
        return events.sortedWith { a, b -> Arrays.compareUnsigned(a.key, b.key) }.map { (key, value) -> listOf(key, value) }
    }

    private inline fun <reified T : Any> find(name: Any?): T =
        named[name as String] as? T ?: throw Problem("there is no ${T::class.simpleName} `$name`")

    private suspend fun <T> inTime(call: suspend () -> T): T =
        (withTimeoutOrNull(10.seconds) { listOf(call()) } ?: throw Problem("timed out")).single()

    override fun close(): Unit = opened.forEach { runCatching(it::close) }
}
