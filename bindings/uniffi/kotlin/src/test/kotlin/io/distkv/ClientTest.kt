package io.distkv

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.count
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Assertions.assertArrayEquals
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.assertThrows
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/** The verbs, over a node in this process; each test has keys of its own. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class ClientTest {
    private val node = runBlocking { Node.start(partitions = 8) }
    private val db = node.client()

    @AfterAll
    fun close() {
        db.close()
        node.close()
    }

    @Test
    fun `a value is there until it is deleted`() = runBlocking {
        assertNull(db.get("fruit"))
        val revision = db.put("fruit", "apple")
        assertEquals("apple", db.get("fruit")?.decodeToString())
        assertEquals(Entry("apple".bytes(), revision, Consistency.LINEARIZABLE), db.getEntry("fruit".bytes()))
        assertTrue(db.delete("fruit"))
        assertFalse(db.delete("fruit"))
        assertNull(db.get("fruit"))
    }

    @Test
    fun `any byte and no byte can be stored`() = runBlocking {
        val all = ByteArray(256) { it.toByte() }
        db.put(all, all)
        assertArrayEquals(all, db.get(all))
        db.put(all, ByteArray(0))
        assertArrayEquals(ByteArray(0), db.get(all))
    }

    @Test
    fun `text goes in wherever bytes do`() = runBlocking {
        val (key, value) = listOf("text/ü", "ß").map { it.bytes() }
        suspend fun holds() = db.getEntry("text/ü")?.value.contentEquals(value) && db.delete("text/ü")
        val puts = listOf<suspend () -> Any?>(
            { db.put("text/ü", "ß", ifAbsent = true) },
            { db.put("text/ü", value, ifAbsent = true) },
            { db.put(key, "ß", ifAbsent = true) },
            { db.putMany(listOf("text/ü" to "ß")) },
            { db.putMany(listOf("text/ü" to value)) },
            { db.putMany(listOf(key to "ß")) },
            { db.batch(listOf(Change.Delete("text/ü"), Change.Put("text/ü", "ß"))) },
            { db.batch(listOf(Change.Put("text/ü", value))) },
            { db.batch(listOf(Change.Put(key, "ß"))) },
            { db.update("text/ü") { "ß" } },
            { db.update("text/ü") { value } },
            { db.update(key) { old -> if (old == null) "ß" else null } },
        )
        puts.forEachIndexed { at, put ->
            put()
            assertTrue(holds(), "the one at $at")
        }
        db.putMany(listOf("text/1" to "a", "text/2" to "b", "text/3" to "c"))
        assertEquals(listOf("b", "a"), db.getMany(listOf("text/2", "text/1")).map { it?.decodeToString() })
        suspend fun Flow<Item>.values() = map { (_, value) -> value.decodeToString() }.toList().joinToString("")
        assertEquals("abc", db.scan("text/").values())
        assertEquals("ab", db.scan(start = "text/1", end = "text/3").values())
        assertEquals("cba", db.scan(start = "text/", end = null, reverse = true).values().takeLast(3))
    }

    @Test
    fun `reads of many keys tell empty from absent and refuse bad keys`(): Unit = runBlocking {
        val large = "v".repeat(70_000)
        val revisions = db.putMany(listOf("listed/empty" to "", "listed/large" to large))
        val keys = listOf("listed/large", "listed/absent", "listed/empty", "listed/large")
        assertEquals(listOf(large, null, "", large), db.getMany(keys).map { it?.decodeToString() })
        assertEquals(emptyList<ByteArray?>(), db.getMany(emptyList<ByteArray>()))
        assertEquals(revisions, db.scan("listed/").map { it.revision }.toList())
        assertThrows<DistkvException.InvalidArgument> { db.getMany(listOf("listed/empty", "")) }
        val oversized = ByteArray(1 shl 20)
        for (count in listOf(1, 3000)) {
            assertThrows<DistkvException.TooLarge> { db.getMany(List(count) { oversized }) }
        }
    }

    @Test
    fun `a condition that does not hold changes nothing and tells the revision`() = runBlocking {
        val key = "condition".bytes()
        val revision = db.put(key, "1".bytes(), ifAbsent = true)
        val conflict = assertThrows<DistkvException.Conflict> { db.put(key, "2".bytes(), ifAbsent = true) }
        assertEquals(revision, conflict.revision)
        assertThrows<DistkvException.Conflict> { db.delete(key, ifRevision = revision + 1) }
        assertEquals("1", db.get(key)?.decodeToString())
        assertTrue(db.put(key, "2".bytes(), ifRevision = revision) > revision)
    }

    @Test
    fun `a stale read says how it was read`() = runBlocking {
        val key = "stale".bytes()
        db.put(key, "1".bytes())
        assertEquals(Consistency.STALE, db.getEntry(key, Consistency.STALE, Prefer.NEAREST)?.consistency)
    }

    @Test
    fun `many keys have an answer each, in their order`() = runBlocking {
        val keys = (1..100).map { "many/$it".bytes() }
        val revisions = db.putMany(keys.map { it to it })
        assertEquals(keys.size, revisions.size)
        val values = db.getMany(keys + listOf("many/none".bytes()))
        assertEquals(keys.map { it.decodeToString() } + null, values.map { it?.decodeToString() })
        val changes = listOf(Change.Put(keys[0], "new".bytes()), Change.Delete(keys[1]), Change.Delete("none".bytes()))
        val changed = db.batch(changes)
        assertTrue((changed[0] as Changed.Put).revision > revisions[0])
        assertEquals(listOf(Changed.Deleted(true), Changed.Deleted(false)), changed.drop(1))
    }

    @Test
    fun `a scan is in order and as long as it is collected`() = runBlocking {
        val names = (1000..3999).map { "scan/$it" }
        db.putMany(names.shuffled().map { it.bytes() to it.bytes() })
        val prefix = "scan/".bytes()
        assertEquals(names, db.scan(prefix).map { (key, _) -> key.decodeToString() }.toList())
        assertEquals(names.takeLast(2).reversed(), db.scan(prefix, reverse = true).take(2).toList().map { it.key.decodeToString() })
        assertEquals(10, db.scan(prefix, limit = 10, keysOnly = true).count { (_, value) -> value.isEmpty() })
        assertEquals(1, db.scan(start = "scan/1000".bytes(), end = "scan/1001".bytes()).count())
        assertEquals(2, db.scan(prefix, start = "scan/3998".bytes()).count())
    }

    @Test
    fun `updates of one key at once all count`() = runBlocking {
        val key = "counter".bytes()
        val add = { value: ByteArray? -> ((value?.decodeToString()?.toInt() ?: 0) + 1).toString().bytes() }
        (1..20).map { async { db.update(key, 30.seconds) { add(it) } } }.awaitAll()
        assertEquals("20", db.get(key)?.decodeToString())
        assertNull(db.update(key) { null })
        assertEquals("20", db.get(key)?.decodeToString())
    }

    @Test
    fun `bad input is refused by name, before anything happens`() = runBlocking {
        db.finalizeUpgrade()
        val errors = listOf(
            assertThrows<DistkvException.InvalidArgument> { db.get("") },
            assertThrows<DistkvException.TooLarge> { db.get(ByteArray(16 * 1024 + 1)) },
            assertThrows<DistkvException.TooLarge> { db.put("a".bytes(), ByteArray(8 * 1024 * 1024 + 1)) },
            assertThrows<DistkvException.InvalidArgument> { db.put("a".bytes(), "b".bytes(), ifRevision = -1) },
            assertThrows<DistkvException.InvalidArgument> { db.put("\uD83D", "half a character") },
            assertThrows<DistkvException.InvalidArgument> { db.get("a".bytes(), timeout = (-1).seconds) },
            assertThrows<DistkvException.InvalidArgument> { db.transfer(-1, node.id) },
            assertThrows<DistkvException.NotFound> { db.leave("0123456789abcdef") },
        )
        for (error in errors) {
            assertFalse(error.maybeApplied || error.retryable, error.toString())
        }
        assertNull(db.get("a"))
    }

    @Test
    fun `a cancelled coroutine gives its call up`(): Unit = runBlocking {
        // It runs up to where it waits.
        val waiting = async(start = CoroutineStart.UNDISPATCHED) { node.awaitDeparture() }
        waiting.cancel()
        assertThrows<CancellationException> { waiting.await() }
    }

    @Test
    fun `the cluster can be looked at and tuned`() = runBlocking {
        assertEquals(node.id, db.status().node)
        assertEquals(listOf("up"), db.members().map { it.state })
        assertEquals(8, db.ring().partitions)
        assertTrue(db.plan(withNodes = listOf(Newcomer())).moves.isNotEmpty())
        assertEquals(2, db.tune(movesPerNode = 2, maxDeadFraction = 0.4).movesPerNode)
        assertEquals(0.4, db.ring().tuning.maxDeadFraction)
    }

    @Test
    fun `a thin client does the same over the network`() = runBlocking {
        Client.connect(node.address, timeout = 10.seconds).use { thin ->
            thin.put("thin", "client")
            assertEquals("client", db.get("thin")?.decodeToString())
        }
    }

    @Test
    fun `nobody to connect to is no answer in time`() = runBlocking {
        val error = assertThrows<DistkvException.Unavailable> { Client.connect("127.0.0.1:1", 200.milliseconds) }
        assertTrue(error.retryable)
    }

    @Test
    fun `after closing, calls say so`() = runBlocking {
        val other = node.client()
        other.close()
        other.close()
        assertThrows<DistkvException.Closed> { other.get("a") }
        assertNull(db.get("not there"))
    }
}

internal fun String.bytes(): ByteArray = encodeToByteArray()
