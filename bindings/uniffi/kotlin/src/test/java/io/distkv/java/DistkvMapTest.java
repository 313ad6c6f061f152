package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.common.collect.testing.ConcurrentMapTestSuiteBuilder;
import com.google.common.collect.testing.TestStringMapGenerator;
import com.google.common.collect.testing.features.CollectionFeature;
import com.google.common.collect.testing.features.CollectionSize;
import com.google.common.collect.testing.features.MapFeature;

import io.distkv.DistkvException.InvalidArgument;
import io.distkv.ffi.Consistency;

import junit.framework.TestCase;
import junit.framework.TestSuite;

import org.junit.jupiter.api.DynamicContainer;
import org.junit.jupiter.api.DynamicNode;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentMap;
import java.util.concurrent.Executors;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** The ConcurrentMap contract, atomicity and codecs. */
class DistkvMapTest extends NodeFixture {
    private int maps;

    private <V> ConcurrentMap<String, V> newMap(Codec<V> values) {
        return new DistkvMap<>(db, "map" + maps++ + "/", Codecs.STRING, values);
    }

    @Test
    void aComputedValueKeepsItsExpiry() {
        var counters = new DistkvMap<>(db, "expiring/", Codecs.STRING, Codecs.LONG);
        db.put("expiring/n", "1", new PutOptions().ttl(Duration.ofHours(1)));
        counters.merge("n", 1L, Long::sum);
        counters.computeIfPresent("n", (key, old) -> old + 1);
        counters.replaceAll((key, old) -> old + 1);
        assertEquals("4", db.getString("expiring/n"));
        assertNotNull(db.ttl("expiring/n").getRemaining());
        counters.put("n", 0L);
        assertNull(db.ttl("expiring/n").getRemaining());
    }

    @Test
    void locksAndJobsAreSkippedUnlessThePrefixNamesThem() {
        var map = new DistkvMap<>(db, "_", Codecs.STRING, Codecs.BYTES);
        db.queue("skipped").put("job");
        try (var lock = db.lock("skipped")) {
            db.put("_own", "1");
            assertEquals(List.of("own"), List.copyOf(map.keySet()));
            assertEquals(1, map.size());
            assertTrue(map.values().removeIf(value -> true));
            map.clear();
            assertTrue(map.isEmpty());
            assertEquals(1, db.queue("skipped").stats().getReady());
            assertEquals(1, new DistkvMap<>(db, "_locks/", Codecs.STRING, Codecs.BYTES).size());
            lock.renew();
        }
    }

    private final class Generator extends TestStringMapGenerator {
        @Override
        protected Map<String, String> create(Map.Entry<String, String>[] entries) {
            Map<String, String> map = newMap(Codecs.STRING);
            for (var entry : entries) {
                // Faster than put, which needs a transaction to return the old value.
                map.putAll(Collections.singletonMap(entry.getKey(), entry.getValue()));
            }
            return map;
        }

        @Override
        public Iterable<Map.Entry<String, String>> order(List<Map.Entry<String, String>> entries) {
            return entries.stream().sorted(Map.Entry.comparingByKey()).toList();
        }
    }

    private static DynamicNode adapt(junit.framework.Test test) {
        if (test instanceof TestSuite suite) {
            return DynamicContainer.dynamicContainer(
                    suite.getName(),
                    Collections.list(suite.tests()).stream().map(DistkvMapTest::adapt));
        }
        TestCase single = (TestCase) test;
        return DynamicTest.dynamicTest(single.getName(), single::runBare);
    }

    @TestFactory
    DynamicNode guavaSuite() {
        return adapt(
                ConcurrentMapTestSuiteBuilder.using(new Generator())
                        .named("DistkvMap")
                        .withFeatures(
                                MapFeature.GENERAL_PURPOSE,
                                CollectionFeature.SUPPORTS_ITERATOR_REMOVE,
                                CollectionFeature.KNOWN_ORDER,
                                CollectionSize.ANY)
                        .createTestSuite());
    }

    @Test
    void concurrentUpdatesAreAtomic() throws Exception {
        var map = newMap(Codecs.LONG);
        Callable<Void> worker =
                () -> {
                    for (int i = 0; i < 25; i++) {
                        map.compute("calls", (key, old) -> old == null ? 1 : old + 1);
                        if (map.putIfAbsent("a" + i, 0L) == null) {
                            map.merge("inserted", 1L, Long::sum);
                            map.put("b" + i, 0L);
                        }
                        if (map.replace("a" + i, 0L, 1L)) {
                            map.merge("replaced", 1L, Long::sum);
                        }
                        if (map.remove("b" + i, 0L)) {
                            map.merge("removed", 1L, Long::sum);
                        }
                    }
                    return null;
                };
        var threads = Executors.newFixedThreadPool(4);
        try {
            for (var done : threads.invokeAll(Collections.nCopies(4, worker))) {
                done.get();
            }
        } finally {
            threads.shutdownNow();
        }
        assertEquals(
                List.of(100L, 25L, 25L, 25L),
                Stream.of("calls", "inserted", "replaced", "removed").map(map::get).toList());
    }

    @Test
    void removeIfKeepsAValueThatChangedMeanwhile() {
        var map = newMap(Codecs.LONG);
        map.put("k", 1L);
        assertFalse(map.values().removeIf(value -> map.replace("k", 1L, 2L)));
        assertEquals(Map.of("k", 2L), map);
    }

    private static double localReads(DistkvNode node) {
        return node.metrics()
                .lines()
                .filter(line -> line.startsWith("distkv_local_reads_total"))
                .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' '))))
                .sum();
    }

    @Test
    void readsHaveTheConsistencyOfTheMap() {
        var options = new NodeOptions().partitions(1).settings(Map.of("local_reads", "true"));
        try (var local = DistkvNode.start(options);
                var client = local.client()) {
            var plain = new DistkvMap<>(client, "flags/", Codecs.STRING, Codecs.STRING);
            var leased =
                    new DistkvMap<>(
                            client, "flags/", Codecs.STRING, Codecs.STRING, Consistency.LEASE);
            leased.put("checkout", "on");
            List<Predicate<Map<String, String>>> reads =
                    List.of(
                            map -> "on".equals(map.get("checkout")),
                            map -> map.containsKey("checkout"),
                            map -> map.containsValue("on"),
                            map -> map.size() == 1,
                            map -> !map.isEmpty(),
                            map -> map.keySet().iterator().hasNext(),
                            map -> map.values().iterator().hasNext(),
                            map -> map.entrySet().iterator().hasNext());
            for (var read : reads) {
                double before = localReads(local);
                assertTrue(read.test(plain));
                assertEquals(before, localReads(local));
                eventually(() -> read.test(leased) && localReads(local) > before);
            }
        }
    }

    @Test
    void arraysAreComparedByContent() {
        var map = newMap(Codecs.BYTES);
        map.put("", bytes("a"));
        assertTrue(map.replace("", bytes("a"), bytes("b")));
        assertTrue(map.containsValue(bytes("b")));
    }

    @Test
    void aMapKeepsToItsPrefixAndReportsUndecodableData() {
        var map = new DistkvMap<>(db, "n/", Codecs.LONG, Codecs.LONG);
        db.put("n0", "outside");
        db.increment("n/7", 3);
        assertEquals(Map.of(7L, 3L), Map.copyOf(map));
        db.put("n/8", "eight");
        assertThrows(InvalidArgument.class, () -> map.get(8L));
        map.clear();
        assertEquals(1, db.count("n"));
        assertThrows(
                InvalidArgument.class, () -> new DistkvMap<>(db, "", Codecs.LONG, Codecs.LONG));
    }
}
