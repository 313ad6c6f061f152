internal import DistkvFFI

extension Client {
    /// Writes a backup of the whole cluster at one instant, with its users and roles. Writes pause briefly at the
    /// start. Leased keys, locks and elections are left out. The file gets its name only when it is complete and
    /// synced. Needs the role `admin` or `distkv:backup`.
    ///
    /// `rate` is the limit in uncompressed bytes per second: 0 for none, `nil` for 100 MiB. `timeout` applies to each
    /// request, not to the whole backup.
    @discardableResult
    public func backup(_ path: String, rate: Int? = nil, timeout: Duration? = nil) async throws -> BackupInfo {
        let limit: Int64? = rate.map(Int64.init)
        let timeoutMs = timeout?.milliseconds
        let info = try await call { cancel in
            try await self.handle.backup(path: path, rate: limit, timeoutMs: timeoutMs, cancel: cancel)
        }
        return BackupInfo(info)
    }

    /// Restores a backup file into this cluster, which must never have been written to. It may be in memory. Other
    /// calls throw `unavailable` until the restore is complete; after an interruption, call this again. For
    /// administrators only.
    ///
    /// New revisions and fencing tokens are higher than `revisionFloor`, and always higher than the backup's.
    /// `timeout` applies to each request, not to the whole restore.
    ///
    /// `keepTokens` says whether to restore the backup's access tokens, including any that have been revoked since. A
    /// backup that has tokens is refused while it is `nil`.
    @discardableResult
    public func restore(
        _ path: String, revisionFloor: Int = 0, keepTokens: Bool? = nil, timeout: Duration? = nil
    ) async throws -> BackupInfo {
        let timeoutMs = timeout?.milliseconds
        let info = try await call { cancel in
            try await self.handle.restore(
                path: path, revisionFloor: Int64(revisionFloor), keepTokens: keepTokens, timeoutMs: timeoutMs,
                cancel: cancel)
        }
        return BackupInfo(info)
    }
}

/// Restores a backup file into a data directory. A node started on it is the first of a new cluster, which others join.
/// On failure or cancellation, what was written is removed.
///
/// `partitions` and `replicationFactor` default to the backup's. New revisions and
/// fencing tokens are higher than `revisionFloor`, and always higher than the backup's.
///
/// `keepTokens` says whether to restore the backup's access tokens, including any that have been revoked since. A
/// backup that has tokens is refused while it is `nil`.
@discardableResult
public func restore(
    _ path: String, dataDir: String, partitions: Int? = nil, replicationFactor: Int? = nil, revisionFloor: Int = 0,
    keepTokens: Bool? = nil
) async throws -> BackupInfo {
    let count: Int64? = partitions.map(Int64.init)
    let factor: Int64? = replicationFactor.map(Int64.init)
    let info = try await call { cancel in
        try await DistkvFFI.restoreDirectory(
            path: path, dataDir: dataDir, partitions: count, replicationFactor: factor,
            revisionFloor: Int64(revisionFloor), keepTokens: keepTokens, cancel: cancel)
    }
    return BackupInfo(info)
}

/// Reads a backup file completely and checks it. Throws `corruption` if it is truncated or corrupt.
@discardableResult
public func verifyBackup(_ path: String) async throws -> BackupInfo {
    let info = try await call { cancel in try await DistkvFFI.verifyBackupFile(path: path, cancel: cancel) }
    return BackupInfo(info)
}
