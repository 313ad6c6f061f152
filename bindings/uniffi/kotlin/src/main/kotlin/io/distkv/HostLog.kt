package io.distkv

import io.distkv.ffi.LogLevel
import java.util.concurrent.ConcurrentHashMap
import java.util.logging.ConsoleHandler
import java.util.logging.Level
import java.util.logging.Logger

/** The application's logging: `System.Logger`, or `java.util.logging` on Android. */
internal interface HostLog {
    fun wantsDebug(): Boolean

    fun write(logger: String, level: LogLevel, text: String, error: Throwable?)
}

internal val hostLog: HostLog = try {
    SystemLog()
} catch (_: LinkageError) {
    JulLog
}

/** A handler that throws loses only this record. */
internal fun log(logger: String, level: LogLevel, text: String, error: Throwable? = null) {
    runCatching { hostLog.write(logger, level, text, error) }
}

@OptionalJdkApi
private class SystemLog : HostLog {
    private val loggers = ConcurrentHashMap<String, System.Logger>()

    init {
        if (System.LoggerFinder.getLoggerFinder().javaClass.module.name == "java.logging") JulLog.quietIfUnconfigured()
    }

    override fun wantsDebug() = System.getLogger("distkv").isLoggable(System.Logger.Level.DEBUG)

    override fun write(logger: String, level: LogLevel, text: String, error: Throwable?) =
        loggers.getOrPut(logger) { System.getLogger(logger) }.log(System.Logger.Level.valueOf(level.name), text, error)
}

/** A runtime without the module `java.logging` never loads this. */
private object JulLog : HostLog {
    // JUL forgets the level of a logger that is not referenced.
    private val top = Logger.getLogger("distkv")

    override fun wantsDebug() = top.isLoggable(Level.FINE)

    override fun write(logger: String, level: LogLevel, text: String, error: Throwable?) {
        val converted = when (level) {
            LogLevel.ERROR -> Level.SEVERE
            LogLevel.WARNING -> Level.WARNING
            LogLevel.INFO -> Level.INFO
            LogLevel.DEBUG -> Level.FINE
        }
        Logger.getLogger(logger).log(converted, text, error)
    }

    /** The JDK's default configuration would print INFO records to the stderr of programs that never asked for logs. */
    fun quietIfUnconfigured() {
        val root = Logger.getLogger("")
        val hasConfig = listOf("file", "class").any { System.getProperty("java.util.logging.config.$it") != null }
        val defaultRoot = root.level == Level.INFO && root.handlers.singleOrNull() is ConsoleHandler
        if (!hasConfig && defaultRoot && top.level == null && top.handlers.isEmpty()) {
            top.level = Level.WARNING
        }
    }
}
