package io.distkv

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir
import java.net.URI
import java.nio.file.Path
import java.util.concurrent.CountDownLatch
import java.util.concurrent.TimeUnit
import java.util.logging.Filter
import java.util.logging.Level
import java.util.logging.Logger

class MonitoringTest {
    @Test
    fun `metrics are returned and served`(): Unit = runBlocking {
        Node.start(partitions = 1, settings = mapOf("http_listen" to "127.0.0.1:0")).use { node ->
            node.client().put("a", "b")
            assertTrue("distkv_requests_total" in node.metrics())
            assertTrue("distkv_requests_total" in URI("http://${node.httpAddress}/metrics").toURL().readText())
        }
    }

    @Test
    fun `info logs are off by default and a blocked handler stops neither node nor exit`(@TempDir dir: Path) {
        val jvm = System.getProperty("java.home") + "/bin/java"
        val classPath = System.getProperty("java.class.path")
        val output = runProcess(dir, jvm, "-Duser.language=en", "-cp", classPath, "io.distkv.BlockedLogProgram")
        assertFalse("INFO:" in output, output)
    }
}

/** Exits with a running node and a log handler that never returns. */
object BlockedLogProgram {
    private val audit = Logger.getLogger("distkv.audit")

    @JvmStatic
    fun main(args: Array<String>): Unit = runBlocking {
        val db = Node.start(partitions = 1).client()
        check(!audit.isLoggable(Level.INFO))
        val blocked = CountDownLatch(1)
        audit.filter = Filter { record ->
            check("throwing" !in record.message)
            if (record.level == Level.INFO && "blocking" in record.message) {
                blocked.countDown()
                CountDownLatch(1).await()
            }
            false
        }
        audit.level = Level.INFO
        db.addUser("throwing")
        db.addUser("blocking")
        check(blocked.await(30, TimeUnit.SECONDS))
        db.addUser("later")
        db.put("a", "b")
        check(db.get("a")?.decodeToString() == "b")
    }
}
