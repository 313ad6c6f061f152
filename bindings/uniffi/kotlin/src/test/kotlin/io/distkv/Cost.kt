package io.distkv

import io.distkv.java.DistkvNode
import kotlinx.coroutines.runBlocking

private const val CALLS = 2_500
private const val WRITES = 10_000

/**
 * What a call costs, one after the other, over a node in this process: an object with the times in nanoseconds. With the
 * argument `java`, it measures the blocking API.
 */
fun main(arguments: Array<String>) {
    val (key, value) = "key".bytes() to ByteArray(256)
    val told = if ("java" in arguments) java(key, value) else runBlocking { kotlin(key, value) }
    println(told.entries.joinToString(prefix = "{", postfix = "}") { (what, took) -> "\"$what\": $took" })
}

private suspend fun kotlin(key: ByteArray, value: ByteArray): Map<String, Long> = Node.start().use { node ->
    val db = node.client()
    mapOf(
        "put" to cpu { db.put(key, value) },
        "transaction" to cpu { db.transact { tx -> tx.get(key).also { tx.put(key, value) } } },
        "get lease" to measure(40) { db.get(key, Consistency.LEASE) },
        "get linearizable" to measure(12) { db.get(key) },
    )
}

private fun java(key: ByteArray, value: ByteArray): Map<String, Long> = DistkvNode.start().use { node ->
    val (db, lease) = node.client() to io.distkv.java.ReadOptions().consistency(Consistency.LEASE)
    mapOf(
        "put" to cpu { db.put(key, value) },
        "transaction" to cpu { db.transact({ tx -> tx.get(key).also { tx.put(key, value) } }) },
        "get lease" to measure(40) { db.get(key, lease) },
        "get linearizable" to measure(12) { db.get(key) },
    )
}

private inline fun measure(rounds: Int, call: () -> Unit): Long {
    val took = List(rounds) {
        val began = System.nanoTime()
        repeat(CALLS) { call() }
        (System.nanoTime() - began) / CALLS
    }
    return took.sorted()[rounds / 2]
}

/** The process's CPU time for each call, after the JIT compiler has done most of its work. */
private inline fun cpu(call: () -> Unit): Long {
    val used = List(4) {
        repeat(WRITES) { call() }
        ProcessHandle.current().info().totalCpuDuration().get().toNanos()
    }
    return (used[3] - used[2]) / WRITES
}
