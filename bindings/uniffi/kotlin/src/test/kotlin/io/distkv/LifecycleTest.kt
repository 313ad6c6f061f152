package io.distkv

import io.distkv.java.DistkvClient
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path
import java.util.concurrent.CountDownLatch
import java.util.concurrent.ThreadFactory
import java.util.concurrent.ThreadPoolExecutor
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread
import kotlin.system.exitProcess

private const val HOOKS = 16

class LifecycleTest {
    private fun run(dir: Path, program: String): String {
        val jvm = System.getProperty("java.home") + "/bin/java"
        return runProcess(dir, jvm, "-Ddistkv.shutdownWaitSeconds=1000", "-cp", System.getProperty("java.class.path"), program)
    }

    @Test
    fun `futures complete while no thread can start`(@TempDir dir: Path) {
        assertEquals("3", run(dir, "io.distkv.ThreadLimitProgram").trim())
    }

    @Test
    fun `a node serves the shutdown hooks of the application, and waits for no other thread`(@TempDir dir: Path) {
        run(dir, "io.distkv.HooksProgram")
        DistkvClient.open(dir.resolve("data")).use { assertEquals("$HOOKS", it.getString("hooks")) }
    }

    @Test
    fun `no thread remains after the last close`(@TempDir dir: Path) {
        assertEquals("[][]", run(dir, "io.distkv.ThreadsProgram"))
    }

    @Test
    fun `idle threads end when their timeout is shortened`() = repeat(200) { round ->
        val pool = ThreadPoolExecutor(2, 2, 1, TimeUnit.HOURS, TaskQueue()).apply { allowCoreThreadTimeOut(true) }
        val threads = List(2 + round % 5) { pool.submit<Thread> { Thread.currentThread() }.get() }
        pool.setKeepAliveTime(1, TimeUnit.MILLISECONDS)
        val alive = threads.toSet().onEach { it.join(10_000) }.filter { it.isAlive }
        pool.shutdownNow()
        assertEquals(listOf<Thread>(), alive)
    }
}

/** The JVM starts hooks in an arbitrary order, so some of these precede the library's and some follow it. */
object HooksProgram {
    @JvmStatic
    fun main(args: Array<String>) {
        val db = DistkvClient.connect("./data")
        thread { CountDownLatch(1).await() }
        repeat(HOOKS) { number ->
            val hook = thread(start = false) {
                // Long enough for a hook that did not wait to close the node.
                Thread.sleep(100L * number)
                thread { CountDownLatch(1).await() }
                db.increment("hooks")
            }
            Runtime.getRuntime().addShutdownHook(hook)
        }
        exitProcess(0)
    }
}

object ThreadLimitProgram {
    @JvmStatic
    fun main(args: Array<String>) = DistkvClient.connect("./data").use { db ->
        val calls = Threads::class.java.getDeclaredField("calls").apply { isAccessible = true }.get(null) as ThreadPoolExecutor
        for (pool in listOf(calls, Threads.callbacks)) {
            pool.threadFactory = ThreadFactory { throw OutOfMemoryError("unable to create native thread") }
        }
        List(3) { db.putAsync("key $it", "value") }.forEach { it.get(60, TimeUnit.SECONDS) }
        print(db.scan("key").count())
    }
}

object ThreadsProgram {
    @JvmStatic
    fun main(args: Array<String>) = repeat(2) {
        DistkvClient.connect("./data").use { db ->
            db.putAsync("key", "value").join()
            db.queue("mail").startWorker({ }).close()
        }
        val ours = Thread.getAllStackTraces().keys.filter { it.name.startsWith("distkv") || "DefaultDispatcher" in it.name }
        ours.forEach { it.join(10_000) }
        print(ours.filter { it.isAlive })
    }
}
