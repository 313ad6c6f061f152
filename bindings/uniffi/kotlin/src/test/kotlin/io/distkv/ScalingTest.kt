package io.distkv

import kotlinx.coroutines.delay
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import kotlin.time.Duration.Companion.seconds

/** Partition splits and changes of the replication factor, on one node. */
class ScalingTest {
    @Test
    fun `a split keeps the keys`(): Unit = runBlocking {
        Node.start(partitions = 1).use { node ->
            val db = node.client()
            val keys = List(20) { "key/$it" }
            val pairs: List<Pair<String, String>> = keys.map { it to it }
            db.putMany(pairs)
            db.split(0)
            withTimeout(60.seconds) {
                while (db.scaling().partitions.map { it.partition }.sorted() != listOf(1L, 2L)) delay(20)
            }
            assertEquals(keys, db.getMany(keys).map { it?.decodeToString() })
            assertEquals(20, db.putMany(pairs, byPartition = true).size)
            assertEquals(keys, db.getMany(keys, byPartition = true).map { it?.decodeToString() })
            assertEquals(listOf(Changed.Deleted(true)), db.batch(listOf(Change.Delete("key/0")), byPartition = true))
            assertThrows<DistkvException.NotFound> { db.split(99) }
        }
    }

    @Test
    fun `rescale changes only the given settings`(): Unit = runBlocking {
        Node.start(partitions = 1).use { node ->
            val db = node.client()
            val changed = Scaling(replicationFactor = 5L, autoSplit = false, splitSize = 2L shl 30)
            assertEquals(changed, db.rescale(replicationFactor = 5, splitSize = 2L shl 30))
            assertThrows<DistkvException.InvalidArgument> { db.rescale(replicationFactor = 10) }
            val planned = db.planScaling(withNodes = listOf(Newcomer()), replicationFactor = 2)
            assertEquals(listOf("new-1"), planned.plan.moves.map { it.toNode })
            assertTrue(planned.splits.isEmpty())
            assertEquals(changed, db.scaling().settings)
        }
    }
}
