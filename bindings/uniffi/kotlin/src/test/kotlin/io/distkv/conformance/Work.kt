package io.distkv.conformance

import io.distkv.ClaimedJob
import io.distkv.Client
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.awaitCancellation
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds

private val TIMES = arrayOf("ttl_ms", "backoff_ms", "max_backoff_ms", "time_limit_ms", "stop_timeout_ms")

/** Runs a script's `work`, and returns the sorted records of its handler. */
suspend fun work(client: Client, arguments: Map<String, Any?>): List<String> {
    arguments.allowOnly("queues", "runs", "concurrency", "max_attempts", *TIMES)
    fun count(name: String): Int? = (arguments[name] as Long?)?.toInt()
    fun time(name: String): Duration? = (arguments[name] as Long?)?.milliseconds

    val records = mutableListOf<String>()
    val stop = Job()
    val handler: suspend CoroutineScope.(ClaimedJob) -> Unit = { job ->
        val value = job.value.decodeToString()
        synchronized(records) {
            records += "${job.queue.decodeToString()} $value ${job.attempts}"
            if (records.size == count("runs")) stop.complete()
        }
        when (value) {
            "fail" -> error("boom")
            "flaky" -> check(job.attempts > 1) { "boom" }
            "ack" -> client.transact { it.ack(job) }
            "hang" -> awaitCancellation()
        }
    }
    client.work(
        (arguments["queues"] as List<*>).associate { it as String to handler },
        count("concurrency"),
        time("ttl_ms"),
        count("max_attempts"),
        time("backoff_ms"),
        time("max_backoff_ms"),
        time("time_limit_ms"),
        time("stop_timeout_ms"),
        stop,
    )
    return synchronized(records) { records.sorted() }
}
