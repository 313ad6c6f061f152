package io.distkv

import io.distkv.java.DistkvClient
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path
import kotlin.concurrent.thread
import kotlin.system.exitProcess

class DrainTest {
    @TempDir
    lateinit var dir: Path

    private fun run(ending: String): String = runBlocking { Node.start("$dir/peer", partitions = 1) }.use { peer ->
        val jvm = System.getProperty("java.home") + "/bin/java"
        val classes = System.getProperty("java.class.path")
        runProcess(dir, jvm, "-Ddistkv.shutdownWaitSeconds=1000", "-cp", classes, "io.distkv.DrainProgram", peer.address, ending)
    }

    @Test
    fun `a node drains while a hook of the application still uses it`() = assertEquals("1", run("hook"))

    @Test
    fun `an exit with an undrained node warns`() = run("halt").let { assertTrue("drain" in it, it) }

    @Test
    fun `an exit after a drain is silent`() = assertEquals("", run("drain"))

    @Test
    fun `an exit after a close is silent`() = assertEquals("", run("close"))
}

object DrainProgram {
    @JvmStatic
    fun main(args: Array<String>) {
        val (peer, ending) = args
        val db = DistkvClient.connect("distkv://./data?ephemeral=true&join=$peer")

        fun awaitCopies(count: Int) {
            while (db.members().sumOf { it.replicas.toInt() } != count) Thread.sleep(10)
        }
        awaitCopies(2)
        when (ending) {
            "drain" -> db.drain()

            "close" -> db.close()

            "hook" -> {
                val hook = thread(start = false) {
                    awaitCopies(1)
                    print(db.increment("after"))
                }
                Runtime.getRuntime().addShutdownHook(hook)
                exitProcess(0)
            }
        }
        Runtime.getRuntime().halt(0)
    }
}
