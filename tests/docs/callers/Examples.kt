// Calls the functions of docs/kotlin.md, and checks what they do. scripts/test-kotlin.sh compiles it with them.

import io.distkv.Client
import io.distkv.Node
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Job
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeout
import kotlin.time.Duration.Companion.minutes

private suspend fun waitUntil(condition: suspend () -> Boolean) {
    while (!condition()) delay(10)
}

private suspend fun checkWrites(db: Client) {
    reserve(db, "seat/1", "Ada")
    reserve(db, "seat/1", "Bob")
    check(db.getString("seat/1") == "Ada")

    db.put("alice", "10")
    check(transfer(db, "alice", "bob", 3) == 7)
    check(db.getString("bob") == "3")

    logIn(db)
    check(db.getString("session/7") == "ada")

    reindex(db)
    check(db.getString("index/state") == "done")
}

private suspend fun checkTasks(db: Client) = coroutineScope {
    db.put("config/colour", "red")
    val setting = CompletableDeferred<String>()
    val follower = launch { followConfig(db) { key, value -> setting.complete("$key=$value") } }
    check(setting.await() == "config/colour=red")
    follower.cancelAndJoin()

    val advertiser = launch { advertise(db, "here") }
    waitUntil { db.getString("workers/a") == "here" }
    check(listWorkers(db) == listOf("here"))
    advertiser.cancelAndJoin()
    check(db.get("workers/a") == null)

    val stop = Job()
    val worker = launch { sendMail(db, stop) }
    waitUntil { db.getString("last-mail") == "hello" }
    stop.complete()
    worker.join()
}

suspend fun main() {
    Node.start().use { node ->
        withTimeout(2.minutes) {
            checkWrites(node.client())
            checkTasks(node.client())
        }
    }
}
