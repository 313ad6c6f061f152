package io.distkv

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.cancel
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertSame
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.assertThrows
import kotlin.time.Duration.Companion.seconds

@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class TransactionTest {
    private val node = runBlocking { Node.start(partitions = 8) }
    private val db = node.client()

    @AfterAll
    fun close() {
        db.close()
        node.close()
    }

    private fun ByteArray?.number(): Int = checkNotNull(this).decodeToString().toInt()

    @Test
    fun `a loop or an Error after inconsistent reads is retried`(): Unit = runBlocking {
        for (way in listOf("loop", "error")) {
            var runs = 0
            db.transact(60.seconds) { tx ->
                val first = tx.get("torn/a")
                if (++runs == 1) db.putMany(listOf("torn/a" to way, "torn/b" to way))
                while (!first.contentEquals(tx.get("torn/b"))) {
                    if (way == "error") throw StackOverflowError()
                }
            }
            assertEquals(2, runs)
        }
    }

    @Test
    fun `concurrent transfers lose no update`(): Unit = runBlocking {
        db.putMany(List(4) { "bank/$it" to "100" })
        List(4) { worker ->
            async(Dispatchers.Default) {
                val (from, to) = listOf(worker, (worker + 1) % 4).map { "bank/$it" }
                repeat(10) {
                    val total = db.transact(60.seconds) { tx ->
                        tx.put(from, "${tx.get(from).number() - (worker + 1)}")
                        tx.put(to, "${tx.get(to).number() + (worker + 1)}")
                        tx.scan("bank/").sumOf { (_, balance) -> balance.number() }
                    }
                    assertEquals(400, total)
                }
            }
        }.awaitAll()
        assertEquals(listOf(130, 90, 90, 90), db.getMany(List(4) { "bank/$it" }).map { it.number() })
    }

    @Test
    fun `an exception is rethrown and commits nothing`(): Unit = runBlocking {
        val error = IllegalStateException("insufficient funds")
        val thrown = assertThrows<IllegalStateException> {
            db.transact { tx ->
                tx.put("thrown", "1")
                throw error
            }
        }
        assertSame(error, thrown)
        assertNull(db.get("thrown"))
    }

    @Test
    fun `an ignored error of a write commits nothing`(): Unit = runBlocking {
        assertThrows<DistkvException.InvalidArgument> {
            db.transact { tx ->
                tx.put("half", "1")
                runCatching { tx.put("other half", "\uD800") }
            }
        }
        assertNull(db.get("half"))
    }

    @Test
    fun `cancellation before the commit commits nothing`(): Unit = runBlocking {
        val call = async {
            db.transact { tx ->
                tx.put("cancelled", "1")
                cancel()
            }
        }
        assertThrows<CancellationException> { call.await() }
        assertNull(db.get("cancelled"))
    }

    @Test
    fun `a transaction is closed after its attempt`(): Unit = runBlocking {
        val tx = db.transact { it }
        assertThrows<DistkvException.Closed> { tx.put("late", "1") }
        assertThrows<DistkvException.Closed> { tx.get("late") }
    }
}
