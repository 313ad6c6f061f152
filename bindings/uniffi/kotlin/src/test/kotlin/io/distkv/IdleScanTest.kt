package io.distkv

import io.distkv.java.Scan
import io.distkv.java.ScanOptions
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.Timeout
import java.util.stream.Stream

/** The native handles of Java streams that are not closed. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Timeout(120)
class IdleScanTest {
    private val node = runBlocking { Node.start(partitions = 2) }
    private val db = node.client()

    /** Several pages. Every other key directly follows the one before it. */
    private val keys = List(1300) { "key/%04d".format(it) }.flatMap { listOf(it, "$it\u0000") }

    init {
        runBlocking { db.putMany((keys + "a" + "z").map { it.bytes() to it.bytes() }) }
    }

    @AfterAll
    fun stop() = node.close()

    private fun scan(options: ScanOptions = ScanOptions()) = Scan(db, "key/".bytes(), options)

    @Test
    fun `only the latest abandoned streams keep their handles`() {
        val uses = listOf<(Stream<Item>) -> Any>(
            { it.findFirst() },
            { it.limit(1500).toList() },
            { it.anyMatch { true } },
            { it.iterator().next() },
        )
        val scans = List(3 * Scan.MAX_IDLE) { number -> scan().also { uses[number % uses.size](it.stream()) } }
        assertEquals(scans.takeLast(Scan.MAX_IDLE), scans.filter { it.hasHandle })
    }

    @Test
    fun `a stream that is closed or exhausted keeps no handle`() {
        assertFalse(scan().apply { stream().use { it.findFirst() } }.hasHandle)
        assertFalse(scan().apply { stream().toList() }.hasHandle)
    }

    @Test
    fun `a stream that has lost its handle continues after its last key`() {
        val cases = listOf(
            ScanOptions() to keys,
            ScanOptions().reverse(true) to keys.reversed(),
            ScanOptions().limit(1501) to keys.take(1501),
            ScanOptions().reverse(true).limit(1501) to keys.reversed().take(1501),
            ScanOptions().start(keys[3]).end(keys[2500]) to keys.subList(3, 2500),
        )
        for ((options, expected) in cases) {
            val scan = scan(options)
            val read = scan.stream().map { item ->
                if (scan.hasHandle) List(Scan.MAX_IDLE) { scan() }.forEach { it.close() }
                assertFalse(scan.hasHandle)
                // The application owns the array.
                item.key.decodeToString().also { item.key.fill(0) }
            }
            assertEquals(expected, read.toList())
        }
    }
}
