package io.distkv

import io.distkv.ffi.restoreDirectory
import io.distkv.ffi.verifyBackupFile
import kotlin.time.Duration

/** The operations of [Client] for backup and restore. They need the role `admin`, or `distkv:backup` for a backup. */
public sealed class Backups : Coordination() {
    /**
     * Writes a backup of the whole cluster at one instant, with its users and roles. Writes pause briefly at the start.
     * Leased keys, locks and elections are left out. The file gets its name only when it is complete and synced.
     *
     * @param rate the limit in uncompressed bytes per second; 0 for none. `null`: 100 MiB.
     * @param timeout applies to each request, not to the whole backup.
     */
    public suspend fun backup(path: String, rate: Long? = null, timeout: Duration? = null): BackupInfo =
        awaited { handle.backup(path, rate, timeout?.milliseconds()) }

    /**
     * Restores a backup file into this cluster, which must never have been written to. It may be in memory. Other calls
     * throw [DistkvException.Unavailable] until the restore is complete; after an interruption, call this again.
     *
     * @param revisionFloor new revisions and fencing tokens are higher than this, and always higher than the backup's.
     * @param timeout applies to each request, not to the whole restore.
     * @param keepTokens whether to restore the backup's access tokens, including any that have been revoked since.
     *   A backup that has tokens is refused while it is `null`.
     */
    public suspend fun restore(
        path: String,
        revisionFloor: Long = 0,
        timeout: Duration? = null,
        keepTokens: Boolean? = null,
    ): BackupInfo = awaited { handle.restore(path, revisionFloor, keepTokens, timeout?.milliseconds()) }
}

/**
 * Restores a backup file into a data directory. A node started on it is the first of a new cluster, which others join.
 * On failure or cancellation, what was written is removed.
 *
 * @param partitions their number. `null`: the backup's.
 * @param replicationFactor `null`: the backup's.
 * @param revisionFloor new revisions and fencing tokens are higher than this, and always higher than the backup's.
 * @param keepTokens whether to restore the backup's access tokens, including any that have been revoked since.
 *   A backup that has tokens is refused while it is `null`.
 */
public suspend fun restore(
    path: String,
    dataDir: String,
    partitions: Int? = null,
    replicationFactor: Int? = null,
    revisionFloor: Long = 0,
    keepTokens: Boolean? = null,
): BackupInfo = Running.during {
    awaited {
        restoreDirectory(path, dataDir, partitions?.toLong(), replicationFactor?.toLong(), revisionFloor, keepTokens)
    }
}

/** Reads a backup file completely and checks it. Throws [DistkvException.Corruption] if it is truncated or corrupt. */
public suspend fun verifyBackup(path: String): BackupInfo = awaited { verifyBackupFile(path) }
