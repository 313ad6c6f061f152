package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.distkv.DistkvException;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.LockSupport;

class WorkerTest extends NodeFixture {
    private static final WorkerOptions ONCE = new WorkerOptions().maxAttempts(1);
    private static final ClaimOptions NOW = new ClaimOptions().maxWait(Duration.ZERO);

    @Test
    void allHandlersRunAtOnceAndCloseWaitsForThem() throws Exception {
        var queue = db.queue("wide");
        queue.putMany(Collections.nCopies(80, "job"));
        var all = new CountDownLatch(80);
        DistkvJobHandler handler =
                job -> {
                    all.countDown();
                    all.await();
                };
        try (var worker = db.startWorker(Map.of("wide", handler), ONCE.concurrency(80))) {
            all.await();
            assertFalse(worker.isStopped());
        }
        assertEquals(0, db.count("_queues/wide/"));
    }

    @Test
    void theTimeLimitInterruptsOnlyItsHandler() {
        var queue = db.queue("slow");
        queue.putMany(List.of("60000", "1"));
        var done = new CompletableFuture<String>();
        DistkvJobHandler handler =
                job -> {
                    Thread.sleep(Long.parseLong(text(job.getValue())));
                    done.complete(text(job.getValue()));
                };
        var worker = queue.startWorker(handler, ONCE.timeLimit(Duration.ofSeconds(1)));
        try (worker) {
            assertEquals("1", done.join());
        }
        assertTrue(queue.dead().get(0).getError().contains("time limit"));
    }

    @Test
    void interruptingWorkUsesNoAttempt() {
        var queue = db.queue("interrupted");
        queue.put("job");
        Thread caller = Thread.currentThread();
        DistkvJobHandler handler =
                job -> {
                    caller.interrupt();
                    new CountDownLatch(1).await();
                };
        assertThrows(DistkvException.Cancelled.class, () -> queue.work(handler, ONCE));
        assertTrue(Thread.interrupted());
        assertEquals(1, queue.claim(NOW).getAttempts());
    }

    @Test
    void aHandlerCanCloseItsWorkerAndEndItsJob() {
        var queue = db.queue("own");
        var self = new CompletableFuture<DistkvWorker>();
        self.complete(
                queue.startWorker(
                        job -> {
                            self.join().close();
                            job.retryAsync(MINUTE);
                        }));
        queue.put("job");
        self.join().awaitStop();
        assertEquals(1, queue.stats().getDelayed());
    }

    @Test
    void aJobThatArrivesAfterItsFutureIsCancelledUsesNoAttempt() {
        var queue = db.queue("late");
        queue.put("job");
        for (int micros = 0; micros < 4000; micros += 40) {
            var claim = queue.claimAsync(new ClaimOptions().ttl(Duration.ofSeconds(10)));
            LockSupport.parkNanos(micros * 1000L);
            try (var job = claim.cancel(false) ? queue.claim() : claim.join()) {
                assertEquals(1, job.getAttempts());
                job.release();
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"none", "early", "late"})
    void sigtermStopsAWorkerBeforeItsNode(String hook, @TempDir Path dir) throws Exception {
        Path data = dir.resolve("data");
        Path log = dir.resolve("log");
        String jvm = System.getProperty("java.home") + "/bin/java";
        String classPath = System.getProperty("java.class.path");
        Process process =
                new ProcessBuilder(
                                jvm,
                                // The late hook and distkv's wait for each other.
                                "-Ddistkv.shutdownWaitSeconds=1",
                                "-cp",
                                classPath,
                                Service.class.getName(),
                                data.toString(),
                                hook)
                        .redirectError(log.toFile())
                        .start();
        try (var output = process.inputReader()) {
            assertEquals("running", output.readLine(), Files.readString(log));
            process.toHandle().destroy();
            assertEquals(
                    hook.equals("none") ? null : "closed",
                    output.readLine(),
                    Files.readString(log));
            assertEquals(143, process.waitFor());
        } finally {
            process.destroyForcibly();
        }
        assertTrue(Files.readString(log).contains("IOException: boom\n\tat "));
        try (var store = DistkvClient.open(data);
                var job = store.queue("mail").claim(NOW)) {
            assertEquals("yes", store.getString("finished"));
            assertEquals("hang 1", text(job.getValue()) + " " + job.getAttempts());
            var stats = store.queueStats("mail");
            assertEquals(
                    List.of(0L, 1L, 1L),
                    List.of(stats.getReady(), stats.getClaimed(), stats.getDead()));
        }
    }

    /** Its hook closes the worker at once, or only after distkv's hook has closed the store. */
    static final class Service {
        public static void main(String[] args) throws Exception {
            var db = DistkvClient.open(Path.of(args[0]), Map.of("partitions", "1"));
            var running = new CountDownLatch(2);
            var exiting = new CountDownLatch(1);
            DistkvJobHandler handler =
                    job -> {
                        String value = text(job.getValue());
                        if (value.equals("fail")) {
                            throw new IOException("boom");
                        }
                        running.countDown();
                        exiting.await();
                        // Long enough for a hook that did not wait to close the node.
                        Thread.sleep(value.equals("hang") ? Long.MAX_VALUE : 200);
                        db.put("finished", "yes");
                    };
            var queue = db.queue("mail");
            queue.putMany(List.of("fail", "finish", "hang"));
            var worker =
                    queue.startWorker(
                            handler, ONCE.concurrency(2).stopTimeout(Duration.ofSeconds(3)));
            Runnable hook =
                    () -> {
                        exiting.countDown();
                        if (args[1].equals("late")) {
                            eventually(
                                    () ->
                                            db.getAsync("k")
                                                    .handle((value, error) -> error != null)
                                                    .join());
                        }
                        if (!args[1].equals("none")) {
                            worker.close();
                            worker.awaitStop();
                            db.close();
                            System.out.println("closed");
                        }
                    };
            Runtime.getRuntime().addShutdownHook(new Thread(hook));
            running.await();
            System.out.println("running");
        }
    }
}
