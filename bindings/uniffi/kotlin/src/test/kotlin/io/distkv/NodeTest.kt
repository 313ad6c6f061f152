package io.distkv

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNotEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path
import java.util.concurrent.CompletableFuture
import java.util.concurrent.TimeUnit
import kotlin.coroutines.Continuation
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.coroutines.startCoroutine
import kotlin.io.path.exists
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/** Nodes in this process, alone and together. */
class NodeTest {
    @Test
    fun `options are set by name`() = runBlocking {
        Node.start(partitions = 4, settings = mapOf("partitions" to "2")).use { node ->
            assertEquals(2L, node.status().partitions)
            val error = assertThrows<DistkvException.InvalidArgument> {
                Client.connect(node.address, settings = mapOf("zone" to "east"))
            }
            assertTrue("setting=`zone`" in error.toString())
        }
    }

    @Test
    fun `open takes options by name`(@TempDir dir: Path) = runBlocking {
        Client.open(dir.toString(), mapOf("partitions" to "2")).use { assertEquals(2L, it.status().partitions) }
    }

    @Test
    fun `what a node has on disk is there again`(@TempDir dir: Path) = runBlocking {
        val data = dir.resolve("data").toString()
        Client.open(data).use { it.put("kept", "yes") }
        Client.open(data).use { assertEquals("yes", it.get("kept")?.decodeToString()) }
    }

    @Test
    fun `a node joins, leaves, and takes nothing with it`() = runBlocking {
        Node.start(partitions = 8).use { first ->
            val second = Node.start(join = listOf(first.address), settings = mapOf("in_memory" to "true"))
            assertEquals(first.cluster, second.cluster)
            second.client().put("written", "there")
            second.leave()
            second.awaitDeparture()
            second.close()
            assertThrows<DistkvException.Closed> { second.awaitDeparture() }
            assertEquals("there", first.client().get("written")?.decodeToString())
            assertEquals(listOf(first.id), first.client().members().map { it.id })
        }
    }

    @Test
    fun `two nodes do not share a directory`(@TempDir dir: Path) = runBlocking {
        Node.start(dir.toString()).use {
            val error = assertThrows<DistkvException.InvalidArgument> { Node.start(dir.toString()) }
            assertEquals(true, error.message?.contains("already open in this process"), error.message)
        }
    }

    @Test
    fun `a start that is cancelled lets go of its directory`(@TempDir dir: Path) = runBlocking {
        // Nobody is there to join, so it goes on asking for a minute.
        val start = launch { Node.start(dir.toString(), join = listOf("127.0.0.1:1")) }
        withTimeout(30.seconds) {
            while (!dir.resolve("LOCK").exists()) delay(1.milliseconds)
            start.cancelAndJoin()
            while (true) {
                val node = runCatching { Node.start(dir.toString(), bootstrap = true, partitions = 1) }
                if (node.isSuccess) return@withTimeout node.getOrThrow().close()
                delay(1.milliseconds)
            }
        }
    }

    @Test
    fun `the threads of a node end with it, also those that called back`() = runBlocking {
        fun known() = Thread.getAllStackTraces().keys.filter { it.name == "distkv" }.toSet()
        val own = Node.start(partitions = 1).use { node ->
            // This includes the thread that reported the start, which ends by itself.
            val others = known()
            // An answer that is there at once comes without a thread of the node.
            withTimeout(30.seconds) {
                while ((known() - others).isEmpty()) node.client().put("a", "b")
            }
            known() - others
        }
        assertTrue(own.isNotEmpty())
        assertEquals(emptySet<Thread>(), known() intersect own)
    }

    @Test
    fun `who has no dispatcher does not go on on the threads of the node`(@TempDir dir: Path) {
        val story: suspend () -> String = {
            Client.open(dir.toString()).use { db ->
                db.put("a", "b")
                assertEquals("b", db.get("a")?.decodeToString())
            }
            Thread.currentThread().name
        }
        val ended = CompletableFuture<String>()
        story.startCoroutine(Continuation(EmptyCoroutineContext) { result -> result.fold(ended::complete, ended::completeExceptionally) })
        assertNotEquals("distkv", ended.get(30, TimeUnit.SECONDS))
        assertNotEquals("distkv", runBlocking(Dispatchers.Unconfined) { story() })
    }

    @Test
    fun `a client holds on to its node`() = runBlocking {
        val client = Node.start(partitions = 1).client()
        System.gc()
        client.put("a", "b")
        assertEquals("b", client.get("a")?.decodeToString())
        client.close()
    }
}
