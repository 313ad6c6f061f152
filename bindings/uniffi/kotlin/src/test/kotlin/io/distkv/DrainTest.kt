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

    /** The peer's address is appended to [query]. */
    private fun run(ending: String, query: String = "ephemeral=true&join=", settings: Map<String, String> = emptyMap()): String =
        runBlocking { Node.start("$dir/peer", partitions = 1, settings = settings) }.use { peer ->
            val jvm = System.getProperty("java.home") + "/bin/java"
            val classes = System.getProperty("java.class.path")
            val location = "distkv://./data?$query${peer.address}"
            runProcess(dir, jvm, "-Ddistkv.shutdownWaitSeconds=1000", "-cp", classes, "io.distkv.DrainProgram", location, ending)
        }

    @Test
    fun `a node drains while a hook of the application still uses it`() = assertEquals("1", run("hook"))

    @Test
    fun `the hook drains a node with peers`() {
        val secret = dir.resolve("secret").toFile()
        secret.writeText(runProcess(dir, System.getProperty("distkv.cli"), "secret", "new"))
        val query = "ephemeral=true&secret_file=secret&listen=127.0.0.1:0&http_listen=127.0.0.1:0&peers="
        assertEquals("1", run("hook", query, mapOf("secret_file" to "$secret")).lines().last())
    }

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
        val (location, ending) = args
        val db = DistkvClient.connect(location)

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
