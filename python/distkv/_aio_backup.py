"""Backup, verification and restore for `distkv.aio`."""

from __future__ import annotations

from typing import Any, cast

from . import _native
from ._reports import BackupInfo
from ._types import Duration, FilePath, Size


class BackupMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    async def backup(self, path: FilePath, *, rate: Size | None = None, timeout: Duration | None = None) -> BackupInfo:
        """Writes a backup of the whole cluster at one instant to a file."""
        return cast(BackupInfo, await self._client.backup(path, rate=rate, timeout=timeout))

    async def restore(
        self,
        path: FilePath,
        *,
        revision_floor: int = 0,
        keep_tokens: bool | None = None,
        timeout: Duration | None = None,
    ) -> BackupInfo:
        """Restores a backup file into this cluster, which must never have been written to."""
        info = await self._client.restore(path, revision_floor=revision_floor, keep_tokens=keep_tokens, timeout=timeout)
        return cast(BackupInfo, info)


async def restore(
    path: FilePath,
    data_dir: FilePath,
    *,
    partitions: int | None = None,
    replication_factor: int | None = None,
    revision_floor: int = 0,
    keep_tokens: bool | None = None,
) -> BackupInfo:
    """Restores a backup file into a data directory, for the first node of a new cluster. See `distkv.restore`."""
    awaited = _native.Awaited()
    return await awaited.restore(path, data_dir, partitions, replication_factor, revision_floor, keep_tokens)


async def verify_backup(path: FilePath) -> BackupInfo:
    """Reads a backup file completely and checks it. See `distkv.verify_backup`."""
    awaited = _native.Awaited()
    return await awaited.verify_backup(path)
