/**
 * A job queue worker that is also a member of the cluster that stores the queue.
 *
 *     WorkerKt DIRECTORY [MEMBER...]
 *
 * The worker watches for jobs, locks one, and writes its result fenced by the lock. ../README.md describes the protocol. The
 * Python, C++ and Swift workers are the same program.
 */

import io.distkv.Client
import io.distkv.DistkvException
import io.distkv.Node
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.count
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.takeWhile
import kotlinx.coroutines.runBlocking
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

const val NAME = "Kotlin"
val LOCK_TTL = 3.seconds // until the job of a crashed worker is free again

fun main(arguments: Array<String>) = runBlocking<Unit> {
    Node.start(arguments[0], join = arguments.drop(1)).use { node ->
        val db = node.client()
        println("ready node=${node.id} listen=${node.address} cluster=${node.cluster}")
        println("$NAME did ${work(db)} jobs")
        // The other workers need this member until they finish. Enter, or the end of the input, stops it.
        readlnOrNull()
    }
}

/** Does jobs until the key `stop` exists. Returns how many this worker did. */
suspend fun work(db: Client): Int = db.watch(prefix = "", initial = true).use { watch ->
    watch.events
        .map { it.key.decodeToString() }
        .takeWhile { it != "stop" }
        // A job may be available when it changes, and when its lock is released or expires.
        .map { it.removePrefix("_locks/") }
        .count { job -> job.startsWith("job/") && attempt(db, job) }
}

/** Does a job unless it is done or locked. Returns whether this worker completed it. */
suspend fun attempt(db: Client, job: String): Boolean {
    if (!pending(db, job)) return false
    val lock = db.tryLock(job, LOCK_TTL) ?: return false
    try {
        if (!pending(db, job)) return false // another worker completed it just before
        db.put(job, "taken by $NAME", fence = lock)
        delay(200.milliseconds) // the job itself
        db.put(job, "done by $NAME", fence = lock)
        return true
    } catch (_: DistkvException.Conflict) {
        return false // the lock was lost
    } finally {
        lock.release()
    }
}

/** Whether the job exists and is not done. */
suspend fun pending(db: Client, job: String): Boolean = db.get(job)?.decodeToString()?.startsWith("done") == false
