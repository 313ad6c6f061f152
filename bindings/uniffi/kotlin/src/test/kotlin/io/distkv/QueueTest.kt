package io.distkv

import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import kotlin.time.Duration.Companion.seconds

class QueueTest {
    @Test
    fun `process retries when cancelled and acknowledges on success`(): Unit = runBlocking {
        Node.start(partitions = 1).use { node ->
            val queue = node.client().queue("mail")
            suspend fun claim(): ClaimedJob = checkNotNull(queue.claim(60.seconds, ttl = 600.seconds, maxAttempts = 2))

            assertNull(withTimeoutOrNull(100) { queue.claim() })
            val id = queue.put("a")
            val first = claim()
            assertNull(withTimeoutOrNull<Unit>(100) { first.process { awaitCancellation() } })
            claim().process { it.retry() }
            assertEquals(listOf(id), queue.dead().map { it.id })
            assertEquals(1L, queue.stats().dead)
            assertTrue(queue.requeue(id))
            assertEquals("a", claim().process { it.value.decodeToString() })
            assertFalse(queue.delete(id))
        }
    }
}
