"""The mapping methods of `distkv.aio.Client`. It has no operators such as `[]`, because they cannot be awaited."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any, TypeVar, cast, overload

from ._aio_scan import Scan
from ._errors import ConflictError
from ._map import clear_prefix
from ._native import to_bytes
from ._update import MISSING

if TYPE_CHECKING:
    from ._native import _Bytes

_T = TypeVar("_T")


class MappingMethods:
    """A base class of `distkv.aio.Client`. Like `distkv.Map`, it skips the keys of locks, elections and queues."""

    _client: Any

    def keys(self) -> Scan[bytes]:
        """Returns a scan of all keys, for `async for`."""
        return Scan(self._client._scan_mapping(b"", keys_only=True))

    def items(self) -> Scan[tuple[bytes, bytes]]:
        """Returns a scan of all `(key, value)` pairs, for `async for`."""
        return Scan(self._client._scan_mapping(b""))

    async def values(self) -> AsyncIterator[bytes]:
        """Yields all values in the order of their keys, for `async for`."""
        async with self.items() as items:
            async for _, value in items:
                yield value

    @overload
    async def pop(self, key: _Bytes) -> bytes: ...
    @overload
    async def pop(self, key: _Bytes, default: _T) -> bytes | _T: ...
    async def pop(self, key: _Bytes, default: Any = MISSING) -> Any:
        """Atomically deletes a key and returns its value. If it is absent, returns `default` or raises KeyError."""
        name = to_bytes("key", key)
        while (entry := await self._client.get_entry(name)) is not None:
            try:
                await self._client.delete(name, if_revision=entry.revision)
            except ConflictError:
                continue
            return entry.value
        if default is MISSING:
            raise KeyError(key)
        return default

    async def popitem(self) -> tuple[bytes, bytes]:
        """Atomically deletes the first key and returns it with its value. KeyError if the store is empty."""
        while True:
            async with Scan[bytes](self._client._scan_mapping(b"", keys_only=True, limit=1)) as keys:
                first = await anext(keys, None)
            if first is None:
                raise KeyError("popitem(): the map is empty")
            if (value := await self.pop(first, None)) is not None:
                return first, value

    async def setdefault(self, key: _Bytes, default: _Bytes = b"") -> bytes:
        """Atomically sets a key to `default` (the empty value unless given) if it is absent, and returns its value."""
        name, initial = to_bytes("key", key), to_bytes("default", default)
        while (value := await self._client.get(name)) is None:
            try:
                await self._client.put(name, initial, if_absent=True)
            except ConflictError:
                continue
            return initial
        return cast(bytes, value)

    async def clear(self, *, keep_locks: bool = False, keep_jobs: bool = False) -> None:
        """Deletes every key except those of locks, elections and queues. Like `delete_prefix`, it is not atomic.

        keep_locks, keep_jobs: have an effect only for `Map.clear`.
        """
        await clear_prefix(self._client, b"", keep_locks, keep_jobs)
