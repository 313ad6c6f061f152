package io.distkv

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds

class OpeningTest {
    @Test
    fun `a shared store outlives its first host`(@TempDir dir: Path): Unit = runBlocking {
        val host = Client.openShared(dir.toString(), mapOf("memory_limit" to "64MiB"))
        Client.openShared(dir.toString()).use { other ->
            host.use { it.put("key", "value") }
            assertEquals("value", other.get("key", timeout = 60.seconds)?.decodeToString())
        }
    }

    @Test
    fun `endpoints may be a list of URLs`(): Unit = runBlocking {
        Node.start().use { node ->
            node.client().put("key", "value")
            Client.connect(listOf(node.address, "http://${node.address}")).use { db ->
                assertEquals("value", db.get("key")?.decodeToString())
            }
        }
    }
}
