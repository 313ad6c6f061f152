package io.distkv

import io.distkv.ffi.LogLevel
import io.distkv.ffi.LogsHandle
import io.distkv.ffi.setLogLevel
import io.distkv.ffi.unsubscribeLogs
import java.lang.System.Logger.Level
import java.util.logging.ConsoleHandler
import kotlin.concurrent.thread
import java.util.logging.Level as JulLevel
import java.util.logging.Logger as JulLogger

/** Passes the library's log records to [System.Logger] on a daemon thread. */
internal object LogForwarder {
    private const val EXIT_WAIT_MS = 1000L
    private var started = false

    /** Starts forwarding if needed, and checks again whether the host wants debug records. */
    @Synchronized
    fun start() {
        if (!started) {
            val backend = System.LoggerFinder.getLoggerFinder().javaClass
            if (backend.module.name == "java.logging") JulDefaults.quietIfUnconfigured()
            val logs = native { LogsHandle.subscribe(LogLevel.INFO) }
            stopAtExit(thread(isDaemon = true, name = "distkv-logs") { forward(logs) })
            started = true
        }
        setLogLevel(if (System.getLogger("distkv").isLoggable(Level.DEBUG)) LogLevel.DEBUG else LogLevel.INFO)
    }

    private fun forward(logs: LogsHandle) {
        val loggers = HashMap<String, System.Logger>()
        while (true) {
            val record = logs.nextRecord() ?: return
            // A handler that throws loses only this record.
            runCatching {
                val logger = loggers.getOrPut(record.logger) { System.getLogger(record.logger) }
                logger.log(Level.valueOf(record.level.name), record.text)
            }
        }
    }

    private fun stopAtExit(forwarder: Thread) {
        val hook =
            thread(start = false, name = "distkv-logs-shutdown") {
                unsubscribeLogs()
                forwarder.join(EXIT_WAIT_MS)
            }
        try {
            Runtime.getRuntime().addShutdownHook(hook)
        } catch (_: IllegalStateException) {
            // The JVM is already shutting down, and a daemon thread does not prevent that.
        }
    }
}

/** A separate class, so that a runtime without the module `java.logging` never loads it. */
private object JulDefaults {
    // JUL forgets the level of a logger that is not referenced.
    private val logger = JulLogger.getLogger("distkv")

    /** The JDK's default configuration would print INFO records to the stderr of programs that never asked for logs. */
    fun quietIfUnconfigured() {
        val root = JulLogger.getLogger("")
        val hasConfig = listOf("file", "class").any { System.getProperty("java.util.logging.config.$it") != null }
        val defaultRoot = root.level == JulLevel.INFO && root.handlers.singleOrNull() is ConsoleHandler
        if (!hasConfig && defaultRoot && logger.level == null && logger.handlers.isEmpty()) {
            logger.level = JulLevel.WARNING
        }
    }
}
