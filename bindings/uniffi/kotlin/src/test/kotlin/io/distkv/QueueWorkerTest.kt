package io.distkv

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineName
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import java.util.concurrent.Executor
import java.util.concurrent.LinkedBlockingQueue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

class QueueWorkerTest {
    private fun withQueue(body: suspend CoroutineScope.(Client, Queue) -> Unit): Unit = runBlocking {
        Node.start(partitions = 1).use { node ->
            withTimeout(60.seconds) { body(node.client(), node.client().queue("mail")) }
        }
    }

    @Test
    fun `no failure of a handler ends the worker`() = withQueue { _, queue ->
        val ids = queue.putMany(listOf("error", "timeout", "cancel", "good"))
        val stop = Job()
        queue.work(maxAttempts = 1, stop = stop) {
            when (it.value.decodeToString()) {
                "error" -> launch { throw AssertionError("half \ud800") }
                "timeout" -> withTimeout<Unit>(1) { awaitCancellation() }
                "cancel" -> currentCoroutineContext().cancel()
                else -> stop.complete()
            }
        }
        val errors = queue.dead().associate { it.id to it.error }
        assertEquals(ids.take(3).toSet(), errors.keys)
        assertEquals("java.lang.AssertionError: half ?", errors[ids[0]])
        assertEquals(3L, queue.requeueAll())
    }

    @Test
    fun `each queue has its handler with the caller's context`() = withQueue { db, queue ->
        assertEquals(queue.putOnce("a", key = "k"), queue.putOnce("b", key = "k"))
        val seen = CompletableDeferred<String?>()
        withContext(CoroutineName("caller")) {
            db.work(
                mapOf(
                    "mail" to { job -> db.queue("sms").put(job.value) },
                    "sms" to { _ -> seen.complete(currentCoroutineContext()[CoroutineName]?.name) },
                ),
                stop = seen,
            )
        }
        assertEquals("caller", seen.await())
        assertTrue(db.queues().isEmpty())
    }

    @Test
    fun `cancelling work uses no attempt and returns although a handler hangs`() = withQueue { _, queue ->
        queue.put("a")
        val (started, unblock) = Job() to Job()
        val worker = launch {
            queue.work(maxAttempts = 1) {
                started.complete()
                withContext(NonCancellable) { unblock.join() }
            }
        }
        started.join()
        worker.cancelAndJoin()
        unblock.complete()
        assertEquals(1L, queue.claim(Duration.ZERO)?.attempts)
    }

    @Test
    fun `closing the client ends work and cancels its handler`() = withQueue { db, queue ->
        queue.put("a")
        val handler = CompletableDeferred<Job?>()
        val worker = async {
            runCatching {
                db.queue("mail").work {
                    handler.complete(currentCoroutineContext()[Job])
                    awaitCancellation()
                }
            }
        }
        handler.await()
        db.close()
        assertTrue(worker.await().exceptionOrNull() is DistkvException)
        handler.await()?.join()
        assertEquals(1L, queue.claim()?.attempts)
    }

    @Test
    fun `a claim that is cancelled as its job arrives uses no attempt`() = withQueue { _, queue ->
        val tasks = LinkedBlockingQueue<Runnable>()
        val paused = Executor { tasks.add(it) }.asCoroutineDispatcher()
        val claim = launch(paused, CoroutineStart.UNDISPATCHED) { queue.claim(ttl = 600.seconds, maxAttempts = 1) }
        queue.put("a")
        while (tasks.isEmpty()) delay(1)
        claim.cancel()
        while (!claim.isCompleted) tasks.take().run()
        assertEquals(1L, queue.claim()?.attempts)
    }

    @Test
    fun `process records its error and applies the backoff`() = withQueue { _, queue ->
        queue.putMany(listOf("a", "b"))
        runCatching { queue.claim(maxAttempts = 1)?.process<Unit> { error("boom") } }
        runCatching { queue.claim(backoff = 600.seconds)?.process<Unit> { error("boom") } }
        assertEquals("java.lang.IllegalStateException: boom", queue.dead().single().error)
        assertEquals(1L, queue.stats().delayed)
    }
}
