package io.distkv

import com.sun.jna.internal.Cleaner
import java.lang.ref.ReferenceQueue

/**
 * An `OutOfMemoryError` ends JNA's cleaner thread, and JNA starts no other. Each call would then leak kilobytes of heap. JNA has
 * no API for this, so nothing is done for a version whose fields differ.
 */
internal object JnaCleaner {
    private val threadField = field("cleanerThread")
    private val queueField = field("referenceQueue")

    private fun field(name: String) = runCatching { Cleaner::class.java.getDeclaredField(name).apply { isAccessible = true } }
        .getOrNull()

    /** If the thread has died, makes JNA start another at its next allocation. */
    fun restartIfDead() {
        if (threadField == null || queueField == null) return
        val cleaner = Cleaner.getCleaner()
        // JNA starts the thread with this lock held.
        val dead = synchronized(cleaner) { (threadField.get(cleaner) as Thread?)?.takeUnless { it.isAlive } } ?: return
        // The leak may have left no memory for a thread.
        val queue = queueField.get(cleaner) as ReferenceQueue<*>
        while (true) (queue.poll() as Cleaner.Cleanable? ?: break).clean()
        synchronized(cleaner) { if (threadField.get(cleaner) === dead) threadField.set(cleaner, null) }
    }
}
