"""`distkv.aio.JsonMap`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any, Generic, TypeAlias, TypeVar, overload

from ._aio_transaction import Transaction
from ._json_codec import JsonCodec, unchanged
from ._types import Duration
from ._update import MISSING

if TYPE_CHECKING:
    from ._aio_snapshot import Snapshot
    from .aio import Client

_T = TypeVar("_T")
_R = TypeVar("_R")
_Call: TypeAlias = Coroutine[Any, Any, _R]


class JsonMap(Generic[_T]):
    """The keys with a prefix, whose values are stored as JSON; see `distkv.JsonMap`.

    Every call must be awaited. In a transaction, one that is not makes `transact` raise TypeError.
    """

    __module__ = "distkv.aio"

    def __init__(
        self,
        client: Client | Transaction | Snapshot,
        prefix: str | bytes,
        *,
        decode: Callable[[Any], _T] = unchanged,
        encode: Callable[[_T], object] = unchanged,
    ) -> None:
        self._source: Any = client
        self._codec = JsonCodec(prefix, decode, encode)

    def within(self, view: Transaction | Snapshot) -> JsonMap[_T]:
        """Returns the same map, whose reads and writes are those of a transaction or a snapshot."""
        return JsonMap(view, self._codec.prefix, decode=self._codec.decode, encode=self._codec.encode)

    def _write(self, name: str, change: Callable[[Transaction], Awaitable[_R]]) -> _Call[_R]:
        """Runs `change` in the map's transaction, or else in one of its own."""
        if isinstance(self._source, Transaction):
            return self._source._track(name, lambda: change(self._source))
        call: _Call[_R] = self._writer().transact(change)
        return call

    def _writer(self) -> Client:
        if not hasattr(self._source, "transact"):
            message = "a snapshot can only be read; use the client that it was taken from"
            raise TypeError(message)
        client: Client = self._source
        return client

    @overload
    async def get(self, key: str, default: None = None) -> _T | None: ...
    @overload
    async def get(self, key: str, default: _R) -> _T | _R: ...
    async def get(self, key: str, default: object = None) -> object:
        """Returns a value, or `default` if the key is absent."""
        stored = await self._source.get(self._codec.name(key))
        return default if stored is None else self._codec.loads(key, stored)

    async def items(self) -> AsyncIterator[tuple[str, _T]]:
        """Yields all `(key, value)` pairs in the order of the keys, for `async for`."""
        scan = self._source.scan(self._codec.prefix)
        if isinstance(self._source, Transaction):
            for name, stored in await scan:
                yield self._pair(name, stored)
        else:
            async with scan:
                async for name, stored in scan:
                    yield self._pair(name, stored)

    def _pair(self, name: bytes, stored: bytes) -> tuple[str, _T]:
        key = name.removeprefix(self._codec.prefix).decode()
        return key, self._codec.loads(key, stored)

    def put(self, key: str, value: _T, *, ttl: Duration | None = None) -> _Call[None]:
        """Sets a value, which expires after `ttl` if that is given."""
        name, stored = self._codec.name(key), self._codec.dumps(value)

        async def in_transaction(tx: Transaction) -> None:
            tx.put(name, stored, ttl=ttl)

        async def alone() -> None:
            await self._writer().put(name, stored, ttl=ttl)

        return self._write("put", in_transaction) if isinstance(self._source, Transaction) else alone()

    def delete(self, key: str) -> _Call[bool]:
        """Deletes a key and returns whether it existed."""
        name = self._codec.name(key)

        async def in_transaction(tx: Transaction) -> bool:
            existed = await tx.get(name) is not None
            tx.delete(name)
            return existed

        if isinstance(self._source, Transaction):
            return self._write("delete", in_transaction)
        return self._writer().delete(name)

    def modify(self, key: str, change: Callable[[_T], _T], default: _T = MISSING) -> _Call[_T]:
        """Atomically replaces a value with `change(value)`, and returns the new one; see `distkv.JsonMap.modify`."""
        initial = None if default is MISSING else self._codec.dumps(default).encode()
        name = self._codec.name(key)

        async def rewrite(tx: Transaction) -> _T:
            # Concurrent calls within one transaction would otherwise change the same old value.
            async with tx._modifying:
                changed = self._codec.changed(key, await tx.get(name, initial), change)
                tx.put(name, self._codec.dumps(changed), keep_ttl=True)
            return changed

        return self._write("modify", rewrite)
