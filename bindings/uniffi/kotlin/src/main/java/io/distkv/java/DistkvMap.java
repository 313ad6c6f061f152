package io.distkv.java;

import static java.util.Objects.deepEquals;
import static java.util.Objects.requireNonNull;

import io.distkv.DistkvException;
import io.distkv.Item;
import io.distkv.ffi.Consistency;

import java.nio.ByteBuffer;
import java.util.AbstractMap;
import java.util.Arrays;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentMap;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * A live, thread-safe view of the keys with a prefix.
 *
 * <p>Each operation on one key is atomic across all clients. A function passed to {@code compute}
 * or a similar method runs again after a conflict, so it should have no side effects. Bulk
 * operations are not atomic. Iterators are weakly consistent, and follow the byte order of the
 * encoded keys. A value that a function computes keeps the key's expiry, and other writes remove
 * it.
 *
 * <p>Iterators, {@code size} and bulk operations skip the keys of locks, elections and queues,
 * unless the prefix starts with {@code _locks/}, {@code _elections/} or {@code _queues/}.
 *
 * <p>Keys and values cannot be null. Methods block and fail like those of {@link DistkvClient}.
 *
 * @param <K> the type of the keys
 * @param <V> the type of the values, which conditional methods compare with {@code
 *     Objects.deepEquals}
 */
public final class DistkvMap<K, V> extends AbstractMap<K, V> implements ConcurrentMap<K, V> {
    private static final ExpiryOptions PERMANENT = new ExpiryOptions();
    private static final ExpiryOptions KEEP_TTL = new ExpiryOptions().keepTtl(true);

    private final DistkvClient client;
    private final byte[] prefix;
    private final Codec<K> keyCodec;
    private final Codec<V> valueCodec;
    private final ReadOptions readOptions;
    private final ScanOptions scanOptions;

    /** The reserved prefixes that this map's prefix covers but does not name. Usually none. */
    private final List<byte[]> skipped;

    /** Creates a view without a network call. The prefix must not be empty. */
    public DistkvMap(DistkvClient client, byte[] prefix, Codec<K> keys, Codec<V> values) {
        this(client, prefix, keys, values, Consistency.LINEARIZABLE);
    }

    /**
     * The same with a consistency level for lookups, {@code size} and iteration, such as {@code
     * LEASE} for local reads. An update of a key always reads its latest value.
     */
    public DistkvMap(
            DistkvClient client,
            byte[] prefix,
            Codec<K> keys,
            Codec<V> values,
            Consistency consistency) {
        if (prefix.length == 0) {
            throw new DistkvException.InvalidArgument(
                    "a map needs a prefix that is not empty, such as \"users/\"");
        }
        this.client = requireNonNull(client, "client");
        this.prefix = prefix.clone();
        this.keyCodec = requireNonNull(keys, "keys");
        this.valueCodec = requireNonNull(values, "values");
        this.readOptions =
                new ReadOptions().consistency(requireNonNull(consistency, "consistency"));
        this.scanOptions = new ScanOptions().consistency(consistency);
        this.skipped =
                Stream.of("_locks/", "_elections/", "_queues/")
                        .map(Codecs.STRING::encode)
                        .filter(name -> name.length > prefix.length && startsWith(name, prefix))
                        .collect(Collectors.toList());
    }

    /** Creates a view of a text prefix. */
    public DistkvMap(DistkvClient client, String prefix, Codec<K> keys, Codec<V> values) {
        this(client, Codecs.STRING.encode(prefix), keys, values);
    }

    /** Creates a view of a text prefix, with a consistency level for its reads. */
    public DistkvMap(
            DistkvClient client,
            String prefix,
            Codec<K> keys,
            Codec<V> values,
            Consistency consistency) {
        this(client, Codecs.STRING.encode(prefix), keys, values, consistency);
    }

    /** Counts the keys, in time proportional to their number. */
    @Override
    public int size() {
        if (skipped.isEmpty()) {
            return (int) Math.min(client.count(prefix, readOptions), Integer.MAX_VALUE);
        }
        try (Stream<Item> items = scan(scanOptions.keysOnly(true))) {
            return (int) Math.min(items.count(), Integer.MAX_VALUE);
        }
    }

    @Override
    public boolean isEmpty() {
        ScanOptions keys = scanOptions.keysOnly(true);
        try (Stream<Item> items = scan(skipped.isEmpty() ? keys.limit(1) : keys)) {
            return !items.findAny().isPresent();
        }
    }

    @Override
    public boolean containsKey(Object key) {
        return client.get(encodeKey(key), readOptions) != null;
    }

    @Override
    public boolean containsValue(Object value) {
        requireNonNull(value, "value");
        try (Stream<Item> items = scan(scanOptions)) {
            return items.anyMatch(item -> deepEquals(value, decodeValue(item.getValue())));
        }
    }

    @Override
    public V get(Object key) {
        return decodeValue(client.get(encodeKey(key), readOptions));
    }

    @Override
    public V put(K key, V value) {
        requireNonNull(value, "value");
        return update(key, old -> true, old -> value).before;
    }

    @Override
    public void putAll(Map<? extends K, ? extends V> entries) {
        entries.forEach((key, value) -> client.put(encodeKey(key), encodeValue(value)));
    }

    @Override
    public V putIfAbsent(K key, V value) {
        requireNonNull(value, "value");
        return update(key, Objects::isNull, old -> value).before;
    }

    @Override
    public V remove(Object key) {
        return update(key, Objects::nonNull, old -> null).before;
    }

    @Override
    public boolean remove(Object key, Object value) {
        return update(key, old -> old != null && deepEquals(old, value), old -> null).applied;
    }

    @Override
    public V replace(K key, V value) {
        requireNonNull(value, "value");
        return update(key, Objects::nonNull, old -> value).before;
    }

    @Override
    public boolean replace(K key, V oldValue, V newValue) {
        requireNonNull(oldValue, "oldValue");
        requireNonNull(newValue, "newValue");
        return update(key, old -> deepEquals(old, oldValue), old -> newValue).applied;
    }

    /** The inherited method would never end for values that do not override {@code equals}. */
    @Override
    public void replaceAll(BiFunction<? super K, ? super V, ? extends V> function) {
        requireNonNull(function, "function");
        for (K key : keySet()) {
            UnaryOperator<V> change = old -> requireNonNull(function.apply(key, old), "value");
            update(key, Objects::nonNull, change, KEEP_TTL);
        }
    }

    @Override
    public V compute(K key, BiFunction<? super K, ? super V, ? extends V> function) {
        requireNonNull(function, "function");
        return update(key, old -> true, old -> function.apply(key, old), KEEP_TTL).after;
    }

    @Override
    public V computeIfAbsent(K key, Function<? super K, ? extends V> function) {
        requireNonNull(function, "function");
        return update(key, Objects::isNull, old -> function.apply(key)).after;
    }

    @Override
    public V computeIfPresent(K key, BiFunction<? super K, ? super V, ? extends V> function) {
        requireNonNull(function, "function");
        return update(key, Objects::nonNull, old -> function.apply(key, old), KEEP_TTL).after;
    }

    @Override
    public V merge(K key, V value, BiFunction<? super V, ? super V, ? extends V> function) {
        requireNonNull(value, "value");
        requireNonNull(function, "function");
        return compute(key, (same, old) -> old == null ? value : function.apply(old, value));
    }

    @Override
    public void clear() {
        client.deletePrefix(prefix);
    }

    @Override
    public Set<K> keySet() {
        return new KeySet();
    }

    @Override
    public Collection<V> values() {
        return new Values();
    }

    @Override
    public Set<Entry<K, V>> entrySet() {
        return new EntrySet();
    }

    @Override
    public boolean equals(Object other) {
        return other == this || other instanceof Map<?, ?> map && entrySet().equals(map.entrySet());
    }

    @Override
    public int hashCode() {
        return entrySet().hashCode();
    }

    private static final class Update<V> {
        final boolean applied;
        final V before;
        final V after;

        Update(boolean applied, V before, V after) {
            this.applied = applied;
            this.before = before;
            this.after = after;
        }
    }

    private Stream<Item> scan(ScanOptions options) {
        Stream<Item> items = client.scan(prefix, options);
        return skipped.isEmpty() ? items : items.filter(item -> !isSkipped(item.getKey()));
    }

    private boolean isSkipped(byte[] key) {
        return skipped.stream().anyMatch(name -> startsWith(key, name));
    }

    private static boolean startsWith(byte[] key, byte[] start) {
        return key.length >= start.length && Arrays.equals(Arrays.copyOf(key, start.length), start);
    }

    private Update<V> update(Object key, Predicate<V> condition, UnaryOperator<V> change) {
        return update(key, condition, change, PERMANENT);
    }

    /** Atomically changes a value if it meets a condition. Null stands for an absent key. */
    private Update<V> update(
            Object key, Predicate<V> condition, UnaryOperator<V> change, ExpiryOptions expiry) {
        byte[] stored = encodeKey(key);
        return client.transact(
                tx -> {
                    V before = decodeValue(tx.get(stored));
                    if (!condition.test(before)) {
                        return new Update<>(false, before, before);
                    }
                    V after = change.apply(before);
                    if (after != null) {
                        tx.put(stored, encodeValue(after), expiry);
                    } else if (before != null) {
                        tx.delete(stored);
                    }
                    return new Update<>(true, before, after);
                });
    }

    /** Deletes the entries that match, except those that have changed since they were tested. */
    private boolean removeMatching(Predicate<Item> filter) {
        boolean removed = false;
        try (Stream<Item> items = scan(new ScanOptions())) {
            for (Iterator<Item> matches = items.filter(filter).iterator(); matches.hasNext(); ) {
                removed |= removeUnchanged(matches.next());
            }
        }
        return removed;
    }

    private boolean removeUnchanged(Item item) {
        try {
            return client.delete(item.getKey(), new DeleteOptions().ifRevision(item.getRevision()));
        } catch (DistkvException.Conflict changed) {
            return false;
        }
    }

    // For a key of another type the codec throws ClassCastException, as Map allows.
    @SuppressWarnings("unchecked")
    private byte[] encodeKey(Object key) {
        byte[] suffix = keyCodec.encode((K) requireNonNull(key, "key"));
        return ByteBuffer.allocate(prefix.length + suffix.length).put(prefix).put(suffix).array();
    }

    private K decodeKey(Item item) {
        byte[] key = item.getKey();
        return keyCodec.decode(Arrays.copyOfRange(key, prefix.length, key.length));
    }

    private byte[] encodeValue(V value) {
        return valueCodec.encode(requireNonNull(value, "value"));
    }

    private V decodeValue(byte[] bytes) {
        return bytes == null ? null : requireNonNull(valueCodec.decode(bytes), "decoded value");
    }

    private final class KeySet extends MapView.OfSet<K> {
        KeySet() {
            super(DistkvMap.this);
        }

        @Override
        public Iterator<K> iterator() {
            return new ScanIterator<>(scanOptions.keysOnly(true), DistkvMap.this::decodeKey);
        }

        @Override
        public boolean contains(Object key) {
            return key != null && containsKey(key);
        }

        @Override
        public boolean remove(Object key) {
            return key != null && client.delete(encodeKey(key));
        }
    }

    private final class Values extends MapView<V> {
        Values() {
            super(DistkvMap.this);
        }

        @Override
        public Iterator<V> iterator() {
            return new ScanIterator<>(scanOptions, item -> decodeValue(item.getValue()));
        }

        @Override
        public boolean contains(Object value) {
            return value != null && containsValue(value);
        }

        @Override
        public boolean remove(Object value) {
            try (Stream<Item> items = scan(new ScanOptions())) {
                return items.filter(item -> deepEquals(value, decodeValue(item.getValue())))
                        .anyMatch(DistkvMap.this::removeUnchanged);
            }
        }

        @Override
        public boolean removeIf(Predicate<? super V> filter) {
            requireNonNull(filter, "filter");
            return removeMatching(item -> filter.test(decodeValue(item.getValue())));
        }
    }

    private final class EntrySet extends MapView.OfSet<Entry<K, V>> {
        EntrySet() {
            super(DistkvMap.this);
        }

        @Override
        public Iterator<Entry<K, V>> iterator() {
            return new ScanIterator<>(scanOptions, WriteThroughEntry::new);
        }

        @Override
        public boolean contains(Object other) {
            return other instanceof Entry<?, ?> entry
                    && entry.getKey() != null
                    && entry.getValue() != null
                    && deepEquals(entry.getValue(), get(entry.getKey()));
        }

        @Override
        public boolean remove(Object other) {
            return other instanceof Entry<?, ?> entry
                    && entry.getKey() != null
                    && DistkvMap.this.remove(entry.getKey(), entry.getValue());
        }

        @Override
        public boolean removeIf(Predicate<? super Entry<K, V>> filter) {
            requireNonNull(filter, "filter");
            return removeMatching(item -> filter.test(new WriteThroughEntry(item)));
        }
    }

    private final class WriteThroughEntry extends SimpleEntry<K, V> {
        private static final long serialVersionUID = 1;

        WriteThroughEntry(Item item) {
            super(decodeKey(item), decodeValue(item.getValue()));
        }

        @Override
        public V setValue(V value) {
            client.put(encodeKey(getKey()), encodeValue(value));
            return super.setValue(value);
        }
    }

    /** Its scan is freed after the last item, or by garbage collection. */
    private final class ScanIterator<E> implements Iterator<E> {
        private final Iterator<Item> items;
        private final Function<Item, E> decode;
        private Item last;

        ScanIterator(ScanOptions options, Function<Item, E> decode) {
            this.items = scan(options).iterator();
            this.decode = decode;
        }

        @Override
        public boolean hasNext() {
            return items.hasNext();
        }

        @Override
        public E next() {
            last = items.next();
            return decode.apply(last);
        }

        @Override
        public void remove() {
            if (last == null) {
                throw new IllegalStateException("call next() before each remove()");
            }
            client.delete(last.getKey());
            last = null;
        }
    }
}
