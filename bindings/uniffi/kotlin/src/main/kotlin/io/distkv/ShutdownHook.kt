package io.distkv

import java.lang.management.ManagementFactory
import java.util.concurrent.TimeUnit

private const val NAME = "distkv-shutdown"
private const val POLL_MS = 10L
private const val START_MS = 100L

/** Outlasts the 30 s that Spring Boot gives requests. Ephemeral nodes drain first, so an earlier SIGKILL loses nothing. */
private const val WAIT_SECONDS = 35L

/**
 * A shutdown hook that can wait for the application's hooks, which the JVM neither orders nor lists.
 *
 * One thread starts all hooks, and then joins them in the same order. Once it waits for this one, the earlier ones have ended.
 * The later ones are the threads that existed when this one was started, but did not run yet.
 */
internal class ShutdownHook(private val needed: () -> Boolean, private val action: (ShutdownHook) -> Unit) :
    Thread(null, null, NAME) {
    private var starter: Thread? = null
    private var runningBefore = emptySet<Thread>()
    private var firstNewId = 0L
    private var startedAt = 0L

    /** Does nothing once shutdown has begun, and neither does [uninstall]. */
    fun install() {
        runCatching { Runtime.getRuntime().addShutdownHook(this) }
    }

    fun uninstall() {
        runCatching { Runtime.getRuntime().removeShutdownHook(this) }
    }

    override fun start() {
        // An exception would keep the JVM from starting the other hooks.
        runCatching {
            startedAt = System.nanoTime()
            firstNewId = Thread().id
            // An earlier hook may have created a thread that it is about to start, which would look like a later hook.
            if (needed()) runCatching { sleep(START_MS) }
            runningBefore = getAllStackTraces().keys
            starter = currentThread()
        }
        super.start()
    }

    override fun run() = action(this)

    /** Waits while that is [needed]. The time is limited, because another hook may be waiting for this one. */
    fun awaitOthers() {
        val starter = starter ?: return
        val limit = TimeUnit.SECONDS.toNanos(java.lang.Long.getLong("distkv.shutdownWaitSeconds", WAIT_SECONDS))

        fun waitWhile(condition: () -> Boolean) {
            while (needed() && System.nanoTime() - startedAt < limit && condition()) sleep(POLL_MS)
        }
        waitWhile { runCatching { !Management.waitsFor(starter, this) }.getOrElse { starter.state != State.WAITING } }
        // Another copy of the library waits for this hook.
        val later = (getAllStackTraces().keys - runningBefore).filter { it.id < firstNewId && it.name != NAME }
        waitWhile { later.any { it.isAlive } }
    }
}

@OptionalJdkApi
private object Management {
    fun waitsFor(waiter: Thread, hook: Thread): Boolean {
        val info = ManagementFactory.getThreadMXBean().getThreadInfo(waiter.id)
        return info.threadState == Thread.State.WAITING && info.lockInfo?.identityHashCode == System.identityHashCode(hook)
    }
}
