package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.distkv.DistkvException.Cancelled;
import io.distkv.DistkvException.Closed;
import io.distkv.Event;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

import java.nio.file.Path;
import java.time.Duration;
import java.util.EnumSet;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Interrupts, cancelled futures and callbacks that block. */
class CancellationTest extends NodeFixture {
    private static final int RACES = 40;

    /** Interrupts a call once it blocks, and checks how it fails. */
    private static void interrupt(Runnable call) throws Exception {
        var task =
                new FutureTask<>(
                        () -> {
                            assertThrows(Cancelled.class, call::run);
                            return Thread.interrupted();
                        });
        Thread thread = new Thread(task);
        thread.start();
        var blocked = EnumSet.of(Thread.State.WAITING, Thread.State.TIMED_WAITING);
        eventually(() -> blocked.contains(thread.getState()) || task.isDone());
        thread.interrupt();
        assertTrue(task.get(), "the interrupt status was lost");
    }

    /** Cancels and interrupts an acquisition at times spread over its duration. */
    private static <T extends AutoCloseable> void race(
            int rounds,
            Supplier<T> blocking,
            Supplier<CompletableFuture<T>> async,
            Runnable assertFree)
            throws Exception {
        blocking.get().close();
        long start = System.nanoTime();
        T measured = blocking.get();
        long step = (System.nanoTime() - start) / rounds;
        measured.close();
        for (int round = 1; round <= rounds; round++) {
            CompletableFuture<T> future = async.get();
            LockSupport.parkNanos(step * round);
            if (!future.cancel(true)) {
                future.join().close();
            }
            assertFree.run();

            var task = new FutureTask<>(blocking::get);
            Thread thread = new Thread(task);
            thread.start();
            LockSupport.parkNanos(step * round);
            thread.interrupt();
            try {
                task.get().close();
            } catch (ExecutionException error) {
                assertInstanceOf(Cancelled.class, error.getCause());
            }
            assertFree.run();
        }
    }

    @Test
    void aLongPollEndsAfterItsTime() {
        try (var watch = db.watch("unchanged")) {
            var wait = Duration.ofMillis(2500);
            long start = System.nanoTime();
            assertEquals(null, watch.poll(wait));
            assertTrue(System.nanoTime() - start >= wait.toNanos());
        }
    }

    @Test
    void anInterruptEndsAWait() throws Exception {
        try (var lock = db.lock("held");
                var watch = db.watch("quiet")) {
            interrupt(() -> db.lock("held"));
            interrupt(lock::awaitLoss);
            interrupt(() -> db.queue("empty").claim());
            interrupt(watch::next);
            interrupt(() -> watch.poll(MINUTE));
            interrupt(() -> db.transact(tx -> watch.next()));
            db.put("quiet", "v");
            assertEquals("v", text(watch.next().getValue()));
        }
        assertTrue(db.lock("held").release());
    }

    @Test
    void anInterruptedThreadClosesButDoesNotWrite() {
        db.enqueue("closing", "v");
        DistkvNode other = DistkvNode.start(new NodeOptions().partitions(1));
        try (other;
                var client = node.client();
                var lock = db.lock("closing");
                var lease = db.lease();
                var job = db.queue("closing").claim()) {
            db.put("leased", job.getValue(), new PutOptions().lease(lease).fence(lock));
            Thread.currentThread().interrupt();
            assertThrows(Cancelled.class, () -> client.put("unwritten", "v"));
        }
        assertTrue(Thread.interrupted());
        assertThrows(Closed.class, other::status);
        assertNull(db.get("unwritten"));
        assertNull(db.get("leased"));
        assertTrue(db.tryLock("closing").release());
        // The job is back in its queue, and is delayed until its backoff has passed.
        var stats = db.queueStats("closing");
        assertEquals(1, stats.getReady() + stats.getDelayed());
    }

    @Test
    void anInterruptedTransactionCommitsNothing() {
        Consumer<DistkvTransaction> body =
                tx -> {
                    tx.put("interrupted", "v");
                    Thread.currentThread().interrupt();
                };
        assertThrows(Cancelled.class, () -> db.runTransaction(body));
        assertTrue(Thread.interrupted());
        assertNull(db.get("interrupted"));
    }

    @Test
    void cancellingAFutureInterruptsItsFunction() {
        var started = new CompletableFuture<DistkvTransaction>();
        var future =
                db.transactAsync(
                        tx -> {
                            tx.put("cancelled", "v");
                            started.complete(tx);
                            eventually(Thread::interrupted);
                            return CompletableFuture.completedFuture(1);
                        });
        DistkvTransaction tx = started.join();
        assertTrue(future.cancel(false));
        eventually(
                () ->
                        tx.getAsync("cancelled")
                                .handle((value, error) -> error instanceof Closed)
                                .join());
        assertNull(db.get("cancelled"));
    }

    @Test
    void aCancelledCallLeaksNoLock() throws Exception {
        // A leaked lock would be renewed forever.
        var options = new LockOptions().ttl(Duration.ofSeconds(1)).maxWait(MINUTE);
        race(
                RACES,
                () -> db.lock("raced", options),
                () -> db.lockAsync("raced", options),
                () -> db.lock("raced", options).close());
    }

    @Test
    void aCancelledCallLeaksNoJob() throws Exception {
        DistkvQueue queue = db.queue("raced");
        queue.put("v");
        var options = new ClaimOptions().maxAttempts(1000).maxWait(MINUTE).backoff(Duration.ZERO);
        race(
                RACES,
                () -> queue.claim(options),
                () -> queue.claimAsync(options),
                () -> queue.claim(options).close());
    }

    @Test
    void aCancelledCallLeaksNoNode(@TempDir Path dir) throws Exception {
        var settings = Map.of("partitions", "1");
        var options = new NodeOptions().dataDir(dir).settings(settings);
        // A leaked node would keep the directory locked.
        BooleanSupplier opens =
                () ->
                        DistkvNode.startAsync(options)
                                .thenAccept(DistkvNode::close)
                                .handle((done, error) -> error == null)
                                .join();
        race(
                2,
                () -> DistkvClient.open(dir, settings),
                () -> DistkvClient.openAsync(dir, settings),
                () -> eventually(opens));
        race(
                2,
                () -> DistkvNode.start(options),
                () -> DistkvNode.startAsync(options),
                () -> eventually(opens));
    }

    @Test
    void aCancelledWaitLosesNoEvent() {
        try (var watch = db.watch("counter")) {
            for (int round = 1; round <= 200; round++) {
                var write = db.incrementAsync("counter");
                if (round % 2 == 0) {
                    write.join();
                }
                var next = watch.nextAsync();
                LockSupport.parkNanos(round % 10 * 20_000);
                boolean abandoned =
                        round % 3 == 0
                                ? next.completeExceptionally(new TimeoutException())
                                : next.cancel(true);
                Event event = abandoned ? watch.poll(MINUTE) : next.join();
                assertEquals(write.join().toString(), text(event.getValue()));
            }
        }
    }

    @Test
    void callbacksThatBlockDelayNoOtherCall() throws Exception {
        var blocked = new CountDownLatch(100);
        var gate = new Semaphore(0);
        try {
            try (var lease = db.lease()) {
                for (int i = 0; i < 100; i++) {
                    lease.awaitLossAsync()
                            .thenRun(
                                    () -> {
                                        db.incrementAsync("callbacks").join();
                                        blocked.countDown();
                                        gate.acquireUninterruptibly();
                                    });
                }
            }
            blocked.await();
            assertEquals("100", db.getStringAsync("callbacks").get());
        } finally {
            gate.release(100);
        }
    }
}
