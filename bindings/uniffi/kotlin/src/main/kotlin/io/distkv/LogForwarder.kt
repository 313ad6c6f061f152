package io.distkv

import io.distkv.ffi.LogLevel
import io.distkv.ffi.LogsHandle
import io.distkv.ffi.setLogLevel
import io.distkv.ffi.unsubscribeLogs

/** Passes the library's log records to [hostLog] on a daemon thread. */
internal object LogForwarder {
    private const val STOP_WAIT_MS = 1000L
    private var thread: Thread? = null

    /** Starts forwarding if needed, and checks again whether the host wants debug records. */
    fun start() {
        val level = if (hostLog.wantsDebug()) LogLevel.DEBUG else LogLevel.INFO
        synchronized(this) {
            if (thread == null) {
                val logs = native { LogsHandle.subscribe(level) }
                thread = Threads.create("distkv-logs") { logs.use(::forward) }.apply { start() }
            }
            setLogLevel(level)
        }
    }

    /** Returns the thread, which ends after the queued records. */
    @Synchronized
    fun stop(): Thread? = thread?.also {
        thread = null
        unsubscribeLogs()
    }

    /** Waits briefly for a thread that [stop] has returned. */
    fun await(stopped: Thread?) {
        try {
            if (stopped != Thread.currentThread()) stopped?.join(STOP_WAIT_MS)
        } catch (_: InterruptedException) {
            Thread.currentThread().interrupt()
        }
    }

    private fun forward(logs: LogsHandle) {
        while (true) {
            val record = logs.nextRecord() ?: return
            log(record.logger, record.level, record.text)
        }
    }
}
