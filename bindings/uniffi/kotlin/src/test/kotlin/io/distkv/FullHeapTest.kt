package io.distkv

import io.distkv.ffi.UNIFFI_RUST_FUTURE_POLL_READY
import io.distkv.ffi.UNIFFI_RUST_FUTURE_POLL_WAKE
import io.distkv.java.blocking
import io.distkv.java.completeFrom
import io.distkv.java.future
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.async
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNotSame
import org.junit.jupiter.api.Assertions.assertSame
import org.junit.jupiter.api.Assertions.assertThrows
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import java.io.File
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionException
import java.util.concurrent.CountDownLatch
import java.util.concurrent.Executor
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.coroutines.Continuation
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.intrinsics.startCoroutineUninterceptedOrReturn
import kotlin.coroutines.intrinsics.suspendCoroutineUninterceptedOrReturn

/** Injects the failures that a full heap causes at each step of a call's completion. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class FullHeapTest {
    private class FailingDispatcher : CoroutineDispatcher() {
        @Volatile
        var full = true
        val failed = CountDownLatch(1)

        override fun dispatch(context: CoroutineContext, block: Runnable) {
            if (!full) return Dispatchers.Default.dispatch(context, block)
            failed.countDown()
            throw OutOfMemoryError("injected")
        }
    }

    /** A native call whose first callback is lost. Returns the number of polls. */
    private suspend fun loseCallback(): Int {
        var polls = 0
        awaitNative { callback, data -> if (++polls > 1) callback.callback(data, UNIFFI_RUST_FUTURE_POLL_READY) }
        return polls
    }

    /** A call whose coroutine throws [error] when it passes its result on, and so never resumes its caller. */
    private suspend fun loseResult(error: Throwable): Int = suspendCoroutineUninterceptedOrReturn { caller ->
        suspend { loseCallback() }.startCoroutineUninterceptedOrReturn(Continuation(caller.context) { throw error })
    }

    @Test
    fun `each form of call returns although its callback is lost`() {
        val pending = future { loseCallback() }
        val suspended = CompletableFuture.supplyAsync { runBlocking { loseCallback() } }
        assertEquals(listOf(2, 2, 2), listOf(blocking { loseCallback() }, pending.join(), suspended.join()))
    }

    @Test
    fun `a Java call fails if its coroutine cannot pass the result on`() {
        val error = OutOfMemoryError("injected")
        val pending = future { loseResult(error) }
        assertSame(error, assertThrows(OutOfMemoryError::class.java) { blocking { loseResult(error) } })
        assertSame(error, assertThrows(CompletionException::class.java) { pending.join() }.cause)
    }

    @Test
    fun `a future is completed again if that has failed`() {
        val full = AtomicBoolean(true)
        val pending = object : CompletableFuture<Int>() {
            override fun complete(value: Int?) =
                if (full.getAndSet(false)) throw OutOfMemoryError("injected") else super.complete(value)
        }
        assertEquals(7, pending.completeFrom { 7 }.join())
        assertFalse(full.get())
    }

    @Test
    fun `calls get their own results although their dispatch fails`(): Unit = runBlocking {
        Node.start(partitions = 1).use { node ->
            val db = node.client()
            val held = db.lock("lock")
            val watch = db.watch("key")
            val dispatchers = List(2) { FailingDispatcher() }
            val lock = async(dispatchers[0], CoroutineStart.UNDISPATCHED) { db.lock("lock") }
            val event = async(dispatchers[1], CoroutineStart.UNDISPATCHED) { watch.next() }
            // Only the periodic poll dispatches them now, and it must not end their waits.
            dispatchers.forEach { it.failed.await() }
            assertTrue(lock.isActive && event.isActive)
            val revision = db.put("key", "value")
            held.release()
            dispatchers.forEach { it.full = false }
            assertEquals(revision, event.await().revision)
            assertTrue(lock.await().token > held.token)
        }
    }

    @Test
    fun `the callback that a poll replaces causes no further poll`() {
        val tasks = LinkedBlockingQueue<Runnable>()
        var polls = 0
        var previous: Long? = null
        val call = CoroutineScope(Executor(tasks::add).asCoroutineDispatcher()).launch(start = CoroutineStart.UNDISPATCHED) {
            awaitNative { callback, data ->
                check(++polls < 100) { "it polls without waiting" }
                previous?.let { callback.callback(it, UNIFFI_RUST_FUTURE_POLL_WAKE) }
                previous = data
            }
        }
        tasks.take().run()
        assertEquals(2, polls)
        call.cancel()
        while (!call.isCompleted) tasks.take().run()
    }

    @Test
    fun `the cleaner thread of JNA is replaced if it dies`(): Unit = runBlocking {
        fun cleaner() = Thread.getAllStackTraces().keys.find { it.name == "JNA Cleaner" }
        Node.start(partitions = 1).use { node ->
            val db = node.client()
            // An interrupt ends it in the same way as an error.
            val first = cleaner()!!.apply { interrupt() }
            first.join()
            // JNA starts it at an allocation, which an increment makes and a put does not.
            while (cleaner() == null) db.increment("key")
            assertNotSame(first, cleaner())
        }
    }

    @Test
    fun `no generated call uses the generated wait`() {
        val descriptor = "Lio/distkv/ffi/UniffiRustCallStatusErrorHandler;Lkotlin/coroutines/Continuation;"
        val directory = File(Client::class.java.protectionDomain.codeSource.location.toURI())
        val classes = directory.walk().filter { it.extension == "class" }
        val users = classes.filter { descriptor in it.readText(Charsets.ISO_8859_1) }
        assertEquals(setOf("AsyncKt", "DistkvKt"), users.map { it.nameWithoutExtension.substringBefore('$') }.toSet())
    }
}
