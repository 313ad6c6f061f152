package io.distkv.java;

import java.nio.ByteBuffer;
import java.util.AbstractCollection;
import java.util.AbstractMap.SimpleEntry;
import java.util.Collection;
import java.util.Map;
import java.util.Set;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** The keys, values or entries of a map whose size may change during an iteration. */
abstract class MapView<E> extends AbstractCollection<E> {
    private final Map<?, ?> map;

    MapView(Map<?, ?> map) {
        this.map = map;
    }

    @Override
    public int size() {
        return map.size();
    }

    @Override
    public boolean isEmpty() {
        return map.isEmpty();
    }

    @Override
    public void clear() {
        map.clear();
    }

    @Override
    public boolean removeAll(Collection<?> others) {
        return removeIf(memberOf(others));
    }

    @Override
    public boolean retainAll(Collection<?> others) {
        return removeIf(memberOf(others).negate());
    }

    /** Replaces byte arrays, which are equal only to themselves, with views of their content. */
    private static Object byContent(Object element) {
        if (element instanceof Map.Entry<?, ?> entry
                && (entry.getKey() instanceof byte[] || entry.getValue() instanceof byte[])) {
            return new SimpleEntry<>(byContent(entry.getKey()), byContent(entry.getValue()));
        }
        return element instanceof byte[] bytes ? ByteBuffer.wrap(bytes) : element;
    }

    private static Set<Object> contents(Collection<?> elements) {
        return elements.stream().map(MapView::byContent).collect(Collectors.toSet());
    }

    private static Predicate<Object> memberOf(Collection<?> others) {
        Set<Object> contents = contents(others);
        return element -> {
            Object content = byContent(element);
            return content == element ? others.contains(element) : contents.contains(content);
        };
    }

    /**
     * The inherited spliterator promises an exact size, so a concurrent write would fail a stream.
     */
    @Override
    public Spliterator<E> spliterator() {
        int distinct = this instanceof Set ? Spliterator.DISTINCT : 0;
        return Spliterators.spliteratorUnknownSize(
                iterator(),
                Spliterator.CONCURRENT | Spliterator.NONNULL | Spliterator.ORDERED | distinct);
    }

    /** A view with the equality of a set. */
    abstract static class OfSet<E> extends MapView<E> implements Set<E> {
        OfSet(Map<?, ?> map) {
            super(map);
        }

        @Override
        public boolean equals(Object other) {
            return other == this
                    || other instanceof Set<?> set && contents(this).equals(contents(set));
        }

        @Override
        public int hashCode() {
            return stream().map(MapView::byContent).mapToInt(Object::hashCode).sum();
        }
    }
}
