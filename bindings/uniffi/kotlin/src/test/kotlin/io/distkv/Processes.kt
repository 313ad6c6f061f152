package io.distkv

import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import java.nio.file.Path
import java.util.concurrent.TimeUnit

/** Runs a command that must succeed, and returns its stdout and stderr. */
internal fun runProcess(dir: Path, vararg command: String): String {
    val output = dir.resolve("output").toFile()
    val process = ProcessBuilder(*command).directory(dir.toFile()).redirectErrorStream(true).redirectOutput(output).start()
    try {
        assertTrue(process.waitFor(120, TimeUnit.SECONDS), "the process did not exit: ${output.readText()}")
        assertEquals(0, process.exitValue(), output.readText())
        return output.readText()
    } finally {
        process.destroyForcibly()
    }
}
