package io.distkv

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart.UNDISPATCHED
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.assertThrows
import java.lang.ref.WeakReference
import kotlin.time.Duration
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

/** What the conformance scripts cannot check: flows, cancellation, scopes and garbage collection. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class CoordinationTest {
    private val node = runBlocking { Node.start(partitions = 4) }
    private val db = node.client()

    /** Longer than any test, so that no lock or lease ends by expiry. */
    private val ttl = 10.minutes

    @AfterAll
    fun close() {
        db.close()
        node.close()
    }

    private fun test(body: suspend CoroutineScope.() -> Unit): Unit = runBlocking { withTimeout(2.minutes, body) }

    @Test
    fun `a watch is active before its flow is collected, and resumes from a cursor`(): Unit = test {
        db.watch("active").use { watch ->
            val revision = db.put("active", "1")
            db.delete("active")
            val first = watch.events.first()
            assertEquals("1" to revision, first.value?.decodeToString() to first.revision)
            assertFalse(first.synced)
            for (cursor in listOf(first.cursor, watch.cursor)) {
                db.watch("active", cursor = cursor).use { assertNull(it.next().value) }
            }
            assertNull(watch.events.first().value)
        }
        db.watch("active", markSynced = true).use { assertTrue(it.next().synced) }
    }

    @Test
    fun `cancelling a collector leaves the watch open`(): Unit = test {
        db.watch("cancelled").use { watch ->
            launch(start = UNDISPATCHED) { watch.events.collect { error("there is no event yet") } }.cancelAndJoin()
            db.put("cancelled", "1")
            assertEquals("1", watch.next().value?.decodeToString())
        }
    }

    @Test
    fun `closing the watch completes the flow, and closing the client fails it`(): Unit = test {
        val client = node.client()
        val watches = List(2) { client.watch("closed") }
        val (completed, failed) = watches.map { async(start = UNDISPATCHED) { runCatching { it.events.toList() } } }
        watches[0].close()
        assertEquals(emptyList<Event>(), completed.await().getOrThrow())
        assertThrows<DistkvException.Closed> { watches[0].next() }
        client.close()
        assertThrows<DistkvException.Closed> { failed.await().getOrThrow() }
    }

    @Test
    fun `withLock excludes other holders, and tokens grow`(): Unit = test {
        List(4) {
            async(Dispatchers.Default) {
                repeat(5) {
                    db.withLock("counter", ttl, wait = Duration.INFINITE) { lock ->
                        val (count, token) = (db.get("counter")?.decodeToString() ?: "0 0").split(" ").map(String::toLong)
                        assertTrue(lock.token > token)
                        db.put("counter", "${count + 1} ${lock.token}", fence = lock)
                    }
                }
            }
        }.awaitAll()
        assertEquals("20", db.get("counter")?.decodeToString()?.substringBefore(" "))
    }

    @Test
    fun `withLock and withLease clean up after an exception and after cancellation`(): Unit = test {
        assertThrows<ArithmeticException> { db.withLock("scoped", ttl) { throw ArithmeticException() } }
        val entered = CompletableDeferred<Unit>()
        val holder = launch {
            db.withLock("scoped", ttl) {
                db.withLease(ttl) { lease ->
                    db.put("scoped", "1", lease = lease)
                    entered.complete(Unit)
                    awaitCancellation()
                }
            }
        }
        entered.await()
        holder.cancelAndJoin()
        assertNull(db.get("scoped"))
        db.tryLock("scoped", ttl).use(::assertNotNull)
    }

    @Test
    fun `use ends a lock and a lease before it returns`(): Unit = test {
        db.lock("used", ttl).use { lock -> db.lease(ttl).use { db.put("used", "1", lease = it, fence = lock) } }
        assertEquals(listOf(null, null), db.getMany(listOf("used", "_locks/used")))
    }

    @Test
    fun `a lock or a lease serves one use block`(): Unit = test {
        val lock = db.lock("reused", ttl, label = "test")
        val lease = db.lease(ttl, manualRenewal = true)
        lock.use {
            assertThrows<DistkvException.InvalidArgument> { lock.use { } }
            assertFalse(lock.isLost)
        }
        lease.use { it.renew() }
        assertThrows<DistkvException.InvalidArgument> { lock.use { } }
        assertThrows<DistkvException.InvalidArgument> { lease.use { } }
    }

    @Test
    fun `a failed tryLock as the fence is refused`(): Unit = test {
        db.withLock("tried", ttl, manualRenewal = true) {
            val failed = db.tryLock("tried")
            assertThrows<DistkvException.InvalidArgument> { db.put("tried", "1", fence = failed) }
            assertThrows<DistkvException.InvalidArgument> { db.delete("tried", fence = failed) }
        }
        assertNull(db.get("tried"))
    }

    @Test
    fun `a block throws if its lock was lost, but not if it has released it`(): Unit = test {
        assertThrows<DistkvException.Conflict> { db.withLock("broken", ttl) { db.delete("_locks/broken") } }
        assertThrows<DistkvException.Conflict> { db.lock("broken", ttl).use { db.delete("_locks/broken") } }
        assertTrue(db.withLock("broken", ttl) { it.release() })
    }

    @Test
    fun `a cancelled waiter does not keep the lock`(): Unit = test {
        for (context in listOf(Dispatchers.Default, Dispatchers.Unconfined)) {
            repeat(200) { round ->
                val holder = db.lock("contended", ttl)
                val waiter = launch(context, UNDISPATCHED) { db.withLock("contended", ttl) { awaitCancellation() } }
                if (round == 0) waiter.cancelAndJoin()
                assertTrue(holder.release())
                waiter.cancelAndJoin()
            }
        }
        assertTrue(db.lock("contended", ttl).release())
    }

    @Test
    fun `garbage collection does not end a lock or a lease`(): Unit = test {
        val handles = listOf(WeakReference(db.lock("unreferenced", ttl)), WeakReference(db.lease(ttl)))
        System.gc()
        handles.forEach { checkNotNull(it.get()).close() }
    }

    @Test
    fun `a lease id and a fence work in another client`(): Unit = test {
        Client.connect(node.address).use { other ->
            val lease = db.lease(ttl)
            assertEquals(ttl, lease.ttl)
            val id = LeaseId(lease.id.value)
            val fence = db.withLock("shared", ttl) { lock ->
                Fence.ofLock("shared", lock.token).also { other.put("shared", "1", lease = id, fence = it) }
            }
            assertThrows<DistkvException.Conflict> { other.delete("shared", fence = fence) }
            assertEquals(true, other.ttl("shared")?.leased)
            other.revokeLease(id)
            assertNull(db.get("shared"))
            lease.close()
            db.campaign("shared", "me", ttl).use { leader ->
                assertEquals(Fence.ofElection("shared", checkNotNull(other.leader("shared")).revision), leader.fence)
            }
        }
    }

    @Test
    fun `an invalid expiry is refused and writes nothing`(): Unit = test {
        for (invalid in listOf(Duration.ZERO, (-1).seconds, Duration.INFINITE)) {
            val error = assertThrows<DistkvException.InvalidArgument> { db.put("invalid", "1", ttl = invalid) }
            assertTrue("ttl" in error.message.orEmpty())
            assertThrows<DistkvException.InvalidArgument> { db.lock("invalid", invalid) }
            assertThrows<DistkvException.InvalidArgument> {
                db.transact { tx ->
                    tx.put("invalid", "1")
                    runCatching { tx.put("invalid/other", "1", ttl = invalid) }
                }
            }
        }
        assertThrows<DistkvException.InvalidArgument> { db.batch(listOf(Change.Put("invalid", "1", ttl))) }
        assertEquals(0, db.count("invalid"))
    }
}
