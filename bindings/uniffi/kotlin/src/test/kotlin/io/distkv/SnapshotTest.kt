package io.distkv

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows

/** Snapshots, keys from parts, and text in reads. */
class SnapshotTest {
    private val node = runBlocking { Node.start(partitions = 4) }
    private val db = node.client()

    @AfterEach
    fun close() {
        db.close()
        node.close()
    }

    private suspend fun Flow<Item>.keys(): String = toList().joinToString(" ") { it.key.decodeToString() }

    @Test
    fun `a snapshot ignores later writes`(): Unit = runBlocking {
        db.put("stock/tea", "5")
        val view = db.snapshot()
        view.use {
            db.putMany(listOf("stock/tea" to "4", "stock/rice" to "1"))
            assertEquals("5", view.getString("stock/tea"))
            assertEquals(listOf(null), view.getMany(listOf("stock/rice")))
            assertEquals("stock/tea", view.scan("stock/").keys())
            assertEquals(1, view.count())
        }
        assertThrows<DistkvException.Closed> { view.get("stock/tea") }
        assertEquals("4", db.getString("stock/tea"))
    }

    @Test
    fun `each bound of a scan may be text`(): Unit = runBlocking {
        db.putMany(listOf("a1", "a2", "a3", "b").map { it to "" })
        assertEquals("a3 b", db.scan(start = "a3").keys())
        assertEquals("a2", db.scan(start = "a2", end = "a3").keys())
        assertEquals("a1", db.scan(end = "a2").keys())
        assertEquals("a2", db.scan(prefix = "a", start = "a2", end = "a3").keys())
        assertEquals("a2 a1", db.scan("a", reverse = true, after = "a3").keys())
        assertEquals("a1 a2 a3 b", db.scan().keys())
        assertEquals(1, db.transact { it.scan("a", after = "a2").size })
    }

    @Test
    fun `a key is made and taken apart`() {
        assertEquals("tickets/a%2Fb/#b42/", key("tickets", "a/b", 42))
        assertEquals(listOf("tickets", "a/b", 42L), keyParts("tickets/a%2Fb/#b42/"))
        assertThrows<DistkvException.InvalidArgument> { key("price", 1.5) }
        assertThrows<DistkvException.InvalidArgument> { keyParts("tickets") }
    }
}
