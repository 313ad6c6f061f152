package io.distkv.java;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.distkv.ClaimedJob;
import io.distkv.Client;
import io.distkv.Lease;
import io.distkv.Lock;
import io.distkv.Node;
import io.distkv.Queue;
import io.distkv.Snapshot;
import io.distkv.Transaction;
import io.distkv.Watch;
import io.distkv.ffi.Newcomer;

import org.junit.jupiter.api.Test;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The Java API covers the Kotlin API, and exposes no Kotlin types. */
class SignaturesTest {
    private static final Map<Class<?>, Class<?>> WRAPPERS =
            Map.of(
                    Client.class, DistkvClient.class,
                    Node.class, DistkvNode.class,
                    Transaction.class, DistkvTransaction.class,
                    Snapshot.class, DistkvSnapshot.class,
                    Lock.class, DistkvLock.class,
                    Lease.class, DistkvLease.class,
                    Watch.class, DistkvWatch.class,
                    Queue.class, DistkvQueue.class,
                    ClaimedJob.class, DistkvJob.class);

    /** Kotlin's internal members are public in bytecode, with a {@code $} in their names. */
    private static Stream<Method> methods(Class<?> type) {
        return Stream.of(type.getMethods())
                .filter(method -> !method.isSynthetic() && !method.getName().contains("$"));
    }

    @Test
    void everySuspendingMethodHasBothForms() {
        Set<String> missing = new HashSet<>();
        WRAPPERS.forEach(
                (kotlin, wrapper) -> {
                    var names = methods(wrapper).map(Method::getName).toList();
                    methods(kotlin)
                            .filter(method -> method.toString().contains("Continuation"))
                            .map(method -> method.getName().replaceAll("(-|OfText|WithText).*", ""))
                            .filter(name -> !names.containsAll(List.of(name, name + "Async")))
                            .forEach(missing::add);
                });
        // Java uses try-with-resources for these.
        assertEquals(Set.of("withLock", "withLease", "process"), missing);
    }

    @Test
    void noReachableSignatureNeedsKotlin() throws Exception {
        Pattern ownType = Pattern.compile("io\\.distkv\\.(ffi\\.|java\\.)?[A-Z][\\w$]*");
        List<Class<?>> types = new ArrayList<>(WRAPPERS.values());
        for (int i = 0; i < types.size(); i++) {
            for (Method method : methods(types.get(i)).toList()) {
                String signature = method.toGenericString();
                assertFalse(signature.contains("kotlin") || signature.contains("-"), signature);
                for (var match = ownType.matcher(signature); match.find(); ) {
                    Class<?> type = Class.forName(match.group());
                    if (!type.isEnum() && !types.contains(type)) {
                        types.add(type);
                    }
                }
            }
        }
        assertTrue(types.containsAll(List.of(KeyTtl.class, PutOptions.class, Newcomer.class)));
    }
}
