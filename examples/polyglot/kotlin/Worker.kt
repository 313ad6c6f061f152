/**
 * A job queue worker that is also a member of the cluster that stores the queue.
 *
 *     WorkerKt DIRECTORY SECRET_FILE [MEMBER...]
 *
 * The worker claims a job, and commits its result together with the acknowledgement. ../README.md describes the protocol. The
 * Python, C++ and Swift workers are the same program.
 */

import io.distkv.Client
import io.distkv.DistkvException
import io.distkv.Node
import kotlinx.coroutines.delay
import kotlinx.coroutines.runBlocking
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

const val NAME = "Kotlin"
val CLAIM_TTL = 3.seconds // until the job of a crashed worker is free again

fun main(arguments: Array<String>) = runBlocking<Unit> {
    Node.start(arguments[0], join = arguments.drop(2), settings = mapOf("secret_file" to arguments[1])).use { node ->
        val db = node.client()
        println("ready node=${node.id} listen=${node.address} cluster=${node.cluster}")
        println("$NAME did ${work(db)} jobs")
        // The other workers need this member until they finish. Enter, or the end of the input, stops it.
        readlnOrNull()
    }
}

/** Does jobs until it gets the job `stop`. Returns how many this worker did. */
suspend fun work(db: Client): Int {
    var mine = 0
    while (true) {
        val job = checkNotNull(db.queue("jobs").claim(ttl = CLAIM_TTL))
        val task = job.value.decodeToString()
        if (task == "stop") return mine.also { job.ack() }
        db.put("taken/$task", NAME)
        delay(200.milliseconds) // the job itself
        try {
            db.transact { tx ->
                tx.put("done/$task", NAME)
                tx.ack(job)
            }
            mine++
        } catch (_: DistkvException.Conflict) {
            // The claim was lost.
        }
    }
}
