"""`distkv.aio.Snapshot`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Iterable
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, overload

from ._aio_scan import Scan
from ._by_key import ByKey
from ._entry import Entry
from ._errors import ClosedError
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes

_T = TypeVar("_T")


class Snapshot:
    """The state of all keys at one instant; see `distkv.Snapshot`. `async with`, or `await`, takes it."""

    __module__ = "distkv.aio"

    def __init__(self, take: Callable[[], asyncio.Future[Any]]) -> None:
        self._take = take
        self._taken: Any = None
        self._taking = asyncio.Lock()

    @property
    def _client(self) -> Any:
        if self._taken is None:
            message = "the snapshot was not taken: await it"
            raise ClosedError(message)
        return self._taken

    async def __aenter__(self) -> Self:
        async with self._taking:
            if self._taken is None:
                self._taken = (await self._take())._awaiting()
        return self

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    @overload
    async def get(self, key: _Bytes, default: None = None, *, timeout: Duration | None = None) -> bytes | None: ...
    @overload
    async def get(self, key: _Bytes, default: _T, *, timeout: Duration | None = None) -> bytes | _T: ...
    async def get(self, key: _Bytes, default: object = None, *, timeout: Duration | None = None) -> object:
        """Returns the value of a key, or `default` if it is absent."""
        return await self._client.get(key, default, timeout=timeout)

    @overload
    async def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> ByKey[bytes | None]: ...
    @overload
    async def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> ByKey[Entry | None]: ...
    async def get_many(
        self, keys: Iterable[_Bytes], *, revisions: bool = False, timeout: Duration | None = None
    ) -> ByKey[Any]:
        """Returns a dict from each key to its value, or None if it is absent; see `Client.get_many`."""
        found: ByKey[Any] = await self._client.get_many(keys, revisions=revisions, timeout=timeout)
        return found

    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, bytes]]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> Scan[bytes]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, bytes, int]]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, int]]: ...
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        revisions: bool = False,
        timeout: Duration | None = None,
    ) -> Scan[Any]:
        """Returns an ordered scan of a key range, with the arguments of `Client.scan`."""
        scan = self._client.scan(
            prefix,
            start=start,
            end=end,
            after=after,
            reverse=reverse,
            limit=limit,
            keys_only=keys_only,
            revisions=revisions,
            timeout=timeout,
        )
        return Scan(scan)

    async def count(self, prefix: _Bytes = b"", *, timeout: Duration | None = None) -> int:
        """Returns the number of keys with a prefix."""
        return int(await self._client.count(prefix, timeout=timeout))

    async def close(self) -> None:
        """Ends the snapshot and its scans. Closing twice is not an error."""
        if self._taken is not None:
            self._taken.close()

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()
