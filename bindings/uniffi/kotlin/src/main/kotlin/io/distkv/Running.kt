package io.distkv

import java.util.Collections
import java.util.WeakHashMap

/**
 * What has a node in this process. When the JVM shuts down, at the end of `main` or for a signal, it is closed in order:
 * others lead at once, and no thread of a node runs on while the process is taken apart around it.
 */
internal object Running {
    private val all: MutableSet<AutoCloseable> =
        Collections.synchronizedSet(Collections.newSetFromMap(WeakHashMap()))

    init {
        Runtime.getRuntime().addShutdownHook(Thread(::closeAll, "distkv-shutdown"))
    }

    /** Initializes this object. Called before a start, because an ephemeral node may need a drain before that returns. */
    fun installHook() = Unit

    fun add(node: AutoCloseable) {
        all.add(node)
    }

    fun remove(node: AutoCloseable) {
        all.remove(node)
    }

    private fun closeAll() {
        runCatching { io.distkv.ffi.cancelEphemeralStarts() }
        val left = synchronized(all) { all.toList() }
        for (node in left) {
            // Whoever cares how closing went has closed before.
            runCatching { node.close() }
        }
    }
}
