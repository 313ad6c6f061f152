package io.distkv.java

import io.distkv.Client
import io.distkv.Direct
import io.distkv.DistkvException
import io.distkv.Item
import io.distkv.milliseconds
import java.lang.ref.WeakReference
import java.util.function.Consumer
import java.util.stream.Stream
import kotlin.streams.asStream
import io.distkv.ffi.ScanOptions as NativeScanOptions

/**
 * One scan, read page by page. It refers to [client] so that the client's node is not garbage collected.
 *
 * Nothing tells a stream that `findFirst` has finished with it, and the garbage collector does not see the native buffers. So only
 * the [MAX_IDLE] scans that were read last keep their handles between pages. Any other opens a new one after its last key.
 */
internal class Scan(private val client: Client, prefix: ByteArray, options: ScanOptions) : AutoCloseable {
    /** What has not been read yet. */
    private var range = with(options.values) {
        val timeoutMs = timeout?.milliseconds()
        NativeScanOptions(prefix.clone(), start, end, reverse, keysOnly, limit, timeoutMs, consistency, prefer, after)
    }
    private val reference = WeakReference(this)

    // Guarded by `idle`.
    private var idleHandle: Direct.Pages? = null
    private var closed = false

    /** Whether it keeps native buffers until its next page. */
    val hasHandle: Boolean get() = synchronized(idle) { idleHandle != null }

    init {
        // Invalid options fail here.
        keep(open())
    }

    private fun open(): Direct.Pages = client.direct.scan(range)

    private fun take(): Direct.Pages? = synchronized(idle) {
        idle.remove(reference)
        idleHandle.also { idleHandle = null }
    }

    private fun keep(handle: Direct.Pages) {
        val surplus = synchronized(idle) {
            if (closed) return@synchronized handle
            idleHandle = handle
            idle.addLast(reference)
            if (idle.size > MAX_IDLE) idle.removeFirst().get()?.take() else null
        }
        surplus?.close()
    }

    /** Returns `null` at the end. */
    private suspend fun nextPage(): List<Item>? {
        val handle = take() ?: open()
        try {
            val page = handle.next()
            val last = page.lastOrNull()?.key ?: return null
            range = range.copy(after = last.clone(), limit = range.limit?.minus(page.size))
            return page
        } finally {
            keep(handle)
        }
    }

    fun stream(): Stream<Item> {
        var failure: Throwable? = null
        val pages = generateSequence {
            // A failure ends the scan, because an interrupted read may have consumed a page.
            failure?.let { throw it }
            val page = runCatching { blocking { nextPage() } }.onFailure { failure = it }
            if (page.getOrNull() == null) close()
            page.getOrThrow()
        }
        return pages.flatten().asStream().onClose {
            failure = DistkvException.Closed("the scan is closed; read its stream before closing it")
            close()
        }
    }

    suspend fun forEach(action: Consumer<in Item>): Unit = use {
        while (true) {
            val page = nextPage() ?: break
            callback {
                for (item in page) {
                    failIfInterrupted()
                    action.accept(item)
                }
            }
        }
    }

    override fun close() {
        synchronized(idle) { closed = true }
        take()?.close()
    }

    companion object {
        const val MAX_IDLE = 16

        /** Oldest first. The references are weak, so that garbage collection frees these handles too. */
        private val idle = ArrayDeque<WeakReference<Scan>>()
    }
}
