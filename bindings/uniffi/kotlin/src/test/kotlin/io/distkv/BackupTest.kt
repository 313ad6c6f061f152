package io.distkv

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir
import java.io.File
import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds

/** A backup is verified and restored both ways with its keys and revisions. */
class BackupTest {
    private val floor = 1L shl 60

    private suspend fun checkRestored(db: Client, revisions: Map<String, Long>) {
        for ((key, revision) in revisions) {
            val entry = db.getEntry(key)
            assertEquals(key, entry?.value?.decodeToString())
            assertEquals(revision, entry?.revision ?: 0L)
        }
        assertTrue(db.put("new", "value") > floor)
    }

    @Test
    fun `a backup is restored with its keys and revisions`(@TempDir dir: Path): Unit = runBlocking {
        val path = dir.resolve("store.backup").toString()
        val revisions = mutableMapOf<String, Long>()
        val info = Node.start(partitions = 2).use { node ->
            val db = node.client()
            for (number in 0 until 20) revisions["key/$number"] = db.put("key/$number", "key/$number")
            db.createToken("root")
            db.backup(path, timeout = 30.seconds)
        }
        assertEquals(20L, info.keys)
        assertEquals(info, verifyBackup(path))

        Node.start().use { node ->
            val db = node.client()
            assertThrows<DistkvException.InvalidArgument> { db.restore(path) }
            assertEquals(info, db.restore(path, revisionFloor = floor, keepTokens = true))
            checkRestored(db, revisions)
        }

        val data = dir.resolve("data").toString()
        assertEquals(info, restore(path, data, partitions = 4, revisionFloor = floor, keepTokens = false))
        Node.start(dataDir = data, scrubRate = 0L, scrubInterval = 3600.seconds).use { node ->
            assertEquals(4L, node.status().partitions)
            checkRestored(node.client(), revisions)
        }

        val content = File(path).readBytes()
        File(path).writeBytes(content.copyOf(content.size - 1))
        assertThrows<DistkvException.Corruption> { verifyBackup(path) }
    }
}
