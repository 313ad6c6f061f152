package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.distkv.Keys;

import org.junit.jupiter.api.Test;

import java.util.List;

/** Snapshots, adds and keys from parts. */
class SnapshotTest extends NodeFixture {
    @Test
    void snapshotIgnoresLaterAdds() {
        String first = Keys.key("stock", 9);
        String second = Keys.key("stock", 10);
        db.commit(List.of(), List.of(Changes.add(first, 5), Changes.add(second, 1)));
        try (var view = db.snapshot()) {
            db.runTransaction(tx -> tx.add(first, -1));
            assertEquals("5", view.getString(first));
            assertEquals(2, view.countAsync(Keys.key("stock")).join());
            var rest = view.scan(Keys.key("stock"), new ScanOptions().after(first)).toList();
            assertEquals(1, rest.size());
            assertEquals(List.of("stock", 10L), Keys.keyParts(rest.get(0).getKey()));
        }
        assertEquals("4", db.getString(first));
    }
}
