package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.distkv.DistkvException;

import org.junit.jupiter.api.Test;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** Ignored futures, byte arrays in collections, and scans that have ended. */
class CommonMistakesTest extends NodeFixture {
    @Test
    void aCommitIncludesIncrementsThatNobodyAwaited() {
        for (int n = 0; n < 30; n++) {
            db.runTransaction(tx -> tx.incrementAsync("n"));
            db.transactAsync(tx -> CompletableFuture.completedFuture(tx.incrementAsync("n")))
                    .join();
        }
        assertEquals("60", db.getString("n"));
    }

    @Test
    void aReadThatNobodyAwaitedPreventsTheCommit() {
        DistkvClient remote;
        // Without its node, the read cannot end in time, and a commit would be Unavailable.
        try (var stopped = DistkvNode.start(new NodeOptions().partitions(1))) {
            remote = DistkvClient.connect(stopped.getAddress());
        }
        Consumer<DistkvTransaction> body =
                tx -> {
                    tx.put("unawaited", "v");
                    tx.getAsync("other");
                };
        try (remote) {
            assertThrows(DistkvException.InvalidArgument.class, () -> remote.runTransaction(body));
        }
    }

    @Test
    void closingALostLockThrows() {
        var lock = db.lock("broken");
        db.delete("_locks/broken");
        assertThrows(DistkvException.Conflict.class, lock::close);
        lock.close();
    }

    @Test
    void closingAJobWaitsForItsAcknowledgement() {
        var queue = db.queue("jobs");
        for (int n = 0; n < 30; n++) {
            queue.put("job");
            try (var job = queue.claim()) {
                job.ackAsync();
            }
        }
        assertEquals(0, queue.stats().getReady() + queue.stats().getClaimed());
    }

    @Test
    void mapViewsCompareArraysByContent() {
        var map = new DistkvMap<>(db, "bytes/", Codecs.BYTES, Codecs.BYTES);
        map.put(bytes("k"), bytes("v"));
        assertFalse(map.keySet().retainAll(List.of(bytes("k"))));
        assertFalse(map.entrySet().retainAll(List.copyOf(map.entrySet())));
        assertEquals(map, Map.of(bytes("k"), bytes("v")));
        assertEquals(map.hashCode(), map.hashCode());
        assertTrue(map.values().removeAll(List.of(bytes("v"))));
    }

    @Test
    void aScanThatHasEndedSaysWhy() {
        var stream = db.scan("none/");
        var items = stream.iterator();
        Thread.currentThread().interrupt();
        assertThrows(DistkvException.Cancelled.class, items::hasNext);
        assertTrue(Thread.interrupted());
        assertThrows(DistkvException.Cancelled.class, items::hasNext);
        stream.close();
        assertThrows(DistkvException.Closed.class, items::hasNext);
    }
}
