package io.distkv.conformance

import io.distkv.Check
import io.distkv.ClaimedJob
import io.distkv.Client
import io.distkv.Lease
import io.distkv.Lock
import io.distkv.Transaction
import kotlin.time.Duration.Companion.milliseconds

/** The result of a script's `transact`. */
class Transacted(val attempts: Int, val raised: Boolean, val reads: List<Any?>)

private class Raised : Exception("raised by the script")

/** Runs the `body` of a script in a transaction. */
suspend fun transact(client: Client, arguments: Map<String, Any?>): Transacted {
    arguments.allowOnly("body", "timeout_ms")
    var attempts = 0
    val reads = mutableListOf<Any?>()
    val raised = try {
        client.transact((arguments["timeout_ms"] as Long?)?.milliseconds) { tx ->
            attempts++
            reads.clear()
            for (step in arguments["body"] as List<*>) {
                step as List<*>
                when (step[0]) {
                    "get" -> reads.add(tx.get(bytes(step[1])))
                    "get_many" -> reads.add(tx.getMany((step[1] as List<*>).map(::bytes)))
                    "scan" -> reads.add(scan(tx, step[1] as Map<*, *>))
                    "put" -> tx.put(bytes(step[1]), bytes(step[2]))
                    "put_ttl" -> tx.put(bytes(step[1]), bytes(step[2]), ttl = (step[3] as Long).milliseconds)
                    "put_lease" -> tx.put(bytes(step[1]), bytes(step[2]), lease = step[3] as Lease)
                    "put_keep" -> tx.put(bytes(step[1]), bytes(step[2]), keepTtl = true)
                    "add" -> tx.add(bytes(step[1]), step[2] as Long)
                    "increment" -> reads.add(increment(tx, step))
                    "enqueue" -> reads.add(tx.enqueue(bytes(step[1]), bytes(step[2]), (step[3] as Long).milliseconds))
                    "ack" -> tx.ack(step[1] as ClaimedJob)
                    "fence" -> tx.fence(step[1] as Lock)
                    "delete" -> tx.delete(bytes(step[1]))
                    "interfere" -> if (attempts == 1) client.put(bytes(step[1]), bytes(step[2]))
                    "raise" -> throw Raised()
                    else -> throw Problem("unknown transaction step `${step[0]}`")
                }
            }
            false
        }
    } catch (_: Raised) {
        true
    }
    return Transacted(attempts, raised, reads)
}

private suspend fun increment(tx: Transaction, step: List<*>): Long {
    val options = (step[3] as Map<*, *>).also { it.allowOnly("ttl_ms", "keep_ttl") }
    val ttl = (options["ttl_ms"] as Long?)?.milliseconds
    return tx.increment(bytes(step[1]), step[2] as Long, ttl, options["keep_ttl"] as Boolean?)
}

private suspend fun scan(tx: Transaction, options: Map<*, *>): List<Any> {
    options.allowOnly("prefix", "start", "end", "after", "reverse", "limit", "keys_only")
    val (prefix, start, end, after) = listOf("prefix", "start", "end", "after").map { options[it]?.let(::bytes) }
    val keysOnly = options["keys_only"] == true
    return tx.scan(prefix, start, end, options["reverse"] == true, options["limit"] as Long?, keysOnly, after)
        .map { (key, value) -> if (keysOnly) key else listOf(key, value) }
}

/** Fails for any other argument. */
fun Map<*, *>.allowOnly(vararg names: String) {
    keys.find { it !in names }?.let { throw Problem("there is no argument `$it`") }
}

/** One of the `checks` of a script's `commit`. */
fun commitCheck(given: List<*>): Check = when (given[0]) {
    "revision" -> Check.revision(bytes(given[1]), given[2] as Long)
    "absent" -> Check.absent(bytes(given[1]))
    "range" -> Check.range(bytes(given[1]), given[2]?.let(::bytes))
    "prefix" -> Check.prefix(bytes(given[1]))
    else -> throw Problem("unknown check `${given[0]}`")
}
