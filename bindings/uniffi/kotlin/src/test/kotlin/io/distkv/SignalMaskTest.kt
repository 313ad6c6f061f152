package io.distkv

import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.condition.EnabledOnOs
import org.junit.jupiter.api.condition.OS
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path
import java.util.concurrent.Executor

private const val SIGCHLD = 17

class SignalMaskTest {
    @Test
    @EnabledOnOs(OS.LINUX)
    fun `a thread that a callback starts passes no blocked SIGCHLD on to child processes`(@TempDir dir: Path) {
        val newThreads = Executor { Thread(it).start() }.asCoroutineDispatcher()
        val line = runBlocking(newThreads) {
            Node.start("$dir/data", partitions = 1).use { runProcess(dir, "grep", "SigBlk", "/proc/self/status") }
        }
        assertEquals(0uL, line.substringAfter(':').trim().toULong(16) shr (SIGCHLD - 1) and 1uL)
    }
}
