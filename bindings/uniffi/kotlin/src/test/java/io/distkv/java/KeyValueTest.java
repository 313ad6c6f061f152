package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.distkv.Changed;
import io.distkv.Check;
import io.distkv.DistkvException.Conflict;
import io.distkv.DistkvException.InvalidArgument;
import io.distkv.DistkvException.NotFound;
import io.distkv.ffi.Consistency;

import org.junit.jupiter.api.Test;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Reads, writes, scans and transactions. */
class KeyValueTest extends NodeFixture {
    @Test
    void conditionsGuardWrites() {
        long revision = db.put("city", "Wien");
        assertEquals(revision, db.getEntryAsync(bytes("city")).join().getRevision());
        var absent = new PutOptions().ifAbsent(true);
        var conflict = assertThrows(Conflict.class, () -> db.put("city", "Graz", absent));
        assertEquals(revision, conflict.getRevision());
        assertInstanceOf(Conflict.class, failure(db.putAsync("city", "Graz", absent)));
        db.put("city", bytes("Linz"), new PutOptions().ifRevision(revision));
        assertEquals(
                "Linz", db.getString("city", new ReadOptions().consistency(Consistency.LEASE)));
        assertThrows(
                Conflict.class, () -> db.delete("city", new DeleteOptions().ifRevision(revision)));
        assertTrue(db.deleteAsync("city").join());
        assertNull(db.get("city"));
    }

    @Test
    void badInputIsRejected() {
        assertThrows(InvalidArgument.class, () -> db.put("", "v"));
        assertThrows(
                InvalidArgument.class,
                () -> db.put("k", "v", new PutOptions().ttl(MINUTE.negated())));
        assertInstanceOf(InvalidArgument.class, failure(db.getAsync("\ud800")));
        assertThrows(NullPointerException.class, () -> new PutOptions().fence((DistkvLock) null));
        assertInstanceOf(NullPointerException.class, failure(db.transactAsync(tx -> null)));
        db.put("binary", new byte[] {-1});
        assertThrows(InvalidArgument.class, () -> db.getString("binary"));
    }

    @Test
    void aFutureDoesNotSeeLaterChangesToItsArguments() {
        byte[] value = bytes("a");
        var put = db.putAsync("copied", value);
        value[0] = 'b';
        put.join();
        assertEquals("a", db.getString("copied"));
    }

    @Test
    void batchesReturnOneResultPerKey() {
        db.putMany(List.of(Map.entry(bytes("b/1"), bytes("1"))));
        var changed = db.batch(List.of(Changes.delete("b/1"), Changes.put("b/2", "2")));
        assertEquals(new Changed.Deleted(true), changed.get(0));
        assertArrayEquals(
                new byte[][] {null, bytes("2")}, db.getMany(List.of("b/1", "b/2")).toArray());
        assertEquals("2", text(db.getManyAsync(List.of(bytes("b/2"))).join().get(0)));
    }

    @Test
    void aFailedBatchReportsEachKey() {
        DistkvLease lease = db.lease();
        lease.close();
        var entries = Map.of("f/1", bytes("1"), "f/2", bytes("2"));
        var error =
                assertThrows(
                        NotFound.class,
                        () ->
                                db.putMany(
                                        entries,
                                        new PutManyOptions().lease(lease).byPartition(true)));
        assertEquals(Arrays.asList(null, null), error.getResults());
        assertInstanceOf(NotFound.class, error.getFailures().get(1));
    }

    @Test
    void scansSpanPages() {
        List<String> keys = IntStream.range(1000, 3500).mapToObj(i -> "s/" + i).toList();
        db.putMany(keys.stream().collect(Collectors.toMap(key -> key, NodeFixture::bytes)));
        assertEquals(keys, db.scan("s/").map(item -> text(item.getValue())).toList());
        List<String> seen = new ArrayList<>();
        db.scanAsync("s/", item -> seen.add(text(item.getKey()))).join();
        assertEquals(keys, seen);
        var range = new ScanOptions().start("s/2000").end("s/2005").reverse(true).limit(2);
        try (var items = db.scan("", range)) {
            assertEquals(
                    List.of("s/2004", "s/2003"), items.map(item -> text(item.getKey())).toList());
        }
        assertEquals(2500, db.count("s/"));
        assertEquals(2500, db.deletePrefix("s/"));
    }

    @Test
    void writesSetAndKeepTtls() {
        assertEquals(2, db.increment("hits", 2, new UpdateOptions().ttl(MINUTE)));
        db.updateAsync("hits", old -> bytes(text(old) + "0"), new UpdateOptions().keepTtl(true))
                .join();
        assertNull(db.update("hits", old -> null));
        assertEquals("20", db.getString("hits"));
        db.commit(List.of(), List.of(Changes.put("hits", "0", new ExpiryOptions().keepTtl(true))));
        assertEquals(45, db.ttl("hits").getRemaining().toSeconds(), 16);
        assertTrue(db.setTtl("hits", null));
        assertNull(db.ttl("hits").getRemaining());
    }

    @Test
    void aCommitNamesItsFailedCheck() {
        db.put("taken", "1");
        var checks = List.of(Check.prefix("free/"), Check.absent("taken"));
        var error =
                assertThrows(
                        Conflict.class, () -> db.commit(checks, List.of(Changes.delete("taken"))));
        assertEquals(1, error.getFailedCheck());
    }

    @Test
    void aTransactionRetriesOnTheCallersThread() {
        List<Thread> attempts = new ArrayList<>();
        long sum =
                db.transact(
                        tx -> {
                            attempts.add(Thread.currentThread());
                            long value = tx.increment("t/sum");
                            if (attempts.size() == 1) {
                                db.put("t/sum", "10");
                            }
                            return value;
                        });
        assertEquals(11, sum);
        assertEquals(Collections.nCopies(2, Thread.currentThread()), attempts);
        assertEquals("11", db.transact(tx -> text(tx.scan("t/").get(0).getValue())));
    }

    @Test
    void aTransactionCommitsOnlyIfItsFunctionSucceeds() {
        db.put("from", "1");
        db.transactAsync(tx -> tx.getAsync("from").thenAccept(value -> tx.put("to", value))).join();
        Consumer<DistkvTransaction> failing =
                tx -> {
                    tx.delete("to");
                    throw new ArithmeticException();
                };
        assertThrows(ArithmeticException.class, () -> db.runTransaction(failing));
        var future = db.transactAsync(tx -> tx.getAsync("to").thenRun(() -> failing.accept(tx)));
        assertInstanceOf(ArithmeticException.class, failure(future));
        assertEquals("1", db.getString("to"));
    }
}
