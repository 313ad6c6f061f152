"""Watches, leases and locks of `distkv.aio`, and the methods of `distkv.aio.Client` for them and for TTLs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast

from ._coordination import Fence, Ttl
from ._entry import Entry
from ._errors import ClosedError, Error, ForkedError, InvalidArgumentError
from ._native import Event, timeout_seconds
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes, _Lease

_Handle = TypeVar("_Handle", bound=AbstractAsyncContextManager[Any])

# A watch that always has a buffered event yields to the event loop after this many.
_EVENTS_PER_TURN = 64


def _limit(given: Duration | None) -> asyncio.Timeout:
    timeout = timeout_seconds(given)
    if timeout is not None and not 0 <= timeout <= 1e9:
        raise InvalidArgumentError(
            f"time out of range; argument=`timeout` value=`{timeout}` allowed=`0 to 1000000000 seconds`"
        )
    return asyncio.timeout(timeout)


class Watch:
    """An asynchronous iterator of events; see `distkv.Watch`. Cancelling a task that waits loses no event."""

    __module__ = "distkv.aio"

    def __init__(self, native: Any) -> None:
        self._native = native
        self._calls = 0

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        try:
            return await self._receive()
        except ClosedError:
            if self.closed:
                raise StopAsyncIteration from None
            raise

    async def _receive(self) -> Event:
        self._calls += 1
        if self._calls % _EVENTS_PER_TURN == 0:
            await asyncio.sleep(0)
        # Nothing may suspend between taking an event and returning it.
        while (event := self._native._take()) is None:
            await self._native._ready()
        return cast(Event, event)

    async def next(self, timeout: Duration | None = None) -> Event | None:
        """Returns the next event, or None if there is none within `timeout` seconds. ClosedError after `close`."""
        try:
            async with _limit(timeout):
                return await self._receive()
        except TimeoutError:
            return cast(Event | None, self._native._take())

    @property
    def cursor(self) -> str:
        """The cursor after the last event that was taken. It remains readable after `close`."""
        return cast(str, self._native.cursor)

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return cast(bool, self._native.closed)

    async def close(self) -> None:
        """Ends the watch and its iteration. Closing twice is not an error."""
        self._native.close()

    async def __aenter__(self) -> Self:
        self._native.__enter__()
        return self

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return repr(self._native).replace("distkv.", "distkv.aio.", 1)


class Renewed:
    """What a lease, a lock and a job have in common."""

    def __init__(self, native: Any) -> None:
        # The extension module looks for this attribute in the arguments `lease`, `fence` and `job`.
        self._native = native

    async def renew(self) -> None:
        """Restarts the TTL. ConflictError for a lock or job, or NotFoundError for a lease, that may have been lost."""
        await self._native.renew()

    @property
    def lost(self) -> bool:
        """Whether it may have ended. Once true, it stays true."""
        return cast(bool, self._native.lost)

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout` seconds (None: no limit), and returns `lost`."""
        try:
            async with _limit(timeout):
                await self._native._lost()
        except TimeoutError:
            return self.lost
        return True

    async def __aenter__(self) -> Self:
        self._native.__enter__()
        return self

    def __repr__(self) -> str:
        return repr(self._native).replace("distkv.", "distkv.aio.", 1)


class _Held(Renewed):
    """A lease or a lock, which every block ends in the same way."""

    # The errors that the end of a block never raises.
    _ignored: tuple[type[Error], ...] = (ForkedError,)

    def __init__(self, native: Any, end: Callable[[], Awaitable[object]]) -> None:
        super().__init__(native)
        self._end = end

    def __del__(self) -> None:
        self._native._keep_if_held()

    async def __aexit__(self, *exception: object) -> None:
        try:
            await self._end()
        except self._ignored:
            pass
        except Error:
            # The TTL ends it anyway, so the block's own exception matters more.
            if all(item is None for item in exception):
                raise


class Lease(_Held):
    """Keeps the keys that are put with `lease=` alive; see `distkv.Lease`. Renewal does not need the event loop."""

    __module__ = "distkv.aio"
    _ignored = (ClosedError, ForkedError)

    def __init__(self, native: Any) -> None:
        super().__init__(native, native.revoke)

    @property
    def id(self) -> int:
        """The lease's id."""
        return cast(int, self._native.id)

    @property
    def ttl(self) -> float:
        """The lease's TTL in seconds."""
        return cast(float, self._native.ttl)

    async def revoke(self) -> None:
        """Ends the lease and waits until its keys are deleted. Revoking twice is not an error."""
        await self._native.revoke()


class Lock(_Held):
    """An acquired lock, or the leadership of an election; see `distkv.Lock`. Renewal does not need the event loop."""

    __module__ = "distkv.aio"

    def __init__(self, native: Any) -> None:
        super().__init__(native, native._leave)

    @property
    def token(self) -> int:
        """The fencing token, which is greater than that of every earlier holder."""
        return cast(int, self._native.token)

    @property
    def fence(self) -> Fence:
        """The lock as plain data that another process can pass as `fence=`."""
        return cast(Fence, self._native.fence)

    async def release(self) -> bool:
        """Releases the lock, and returns whether it was still held."""
        return cast(bool, await self._native.release())

    async def resign(self) -> bool:
        """Gives up the leadership of an election; the same as `release`."""
        return await self.release()


class Pending(Coroutine[Any, Any, _Handle]):
    """A coroutine that gives a handle. It can also be used directly in `async with`."""

    def __init__(self, wrap: Callable[[Any], _Handle], start: Callable[[], Awaitable[Any]]) -> None:
        async def opened() -> _Handle:
            return wrap(await start())

        self._coroutine = opened()
        self._entered = False

    def send(self, value: Any, /) -> Any:
        return self._coroutine.send(value)

    def throw(self, *exception: Any) -> Any:
        return self._coroutine.throw(*exception)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, _Handle]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> _Handle:
        if self._entered:
            raise RuntimeError(
                "this call was already used in a block; make a new call for each block, "
                "or use distkv.aio.Mutex for a reusable lock"
            )
        self._entered = True
        self._handle = await self._coroutine
        await self._handle.__aenter__()
        return self._handle

    async def __aexit__(self, *exception: Any) -> None:
        await self._handle.__aexit__(*exception)


class PendingWatch(Pending[Watch]):
    """A coroutine that gives a watch. It can also be used directly in `async with` or `async for`."""

    async def __aiter__(self) -> AsyncIterator[Event]:
        async with self as watch:
            async for event in watch:
                yield event


class CoordinationMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    def watch(
        self,
        key: _Bytes | None = None,
        *,
        prefix: _Bytes | None = None,
        initial: bool = False,
        mark_synced: bool = False,
        cursor: str | None = None,
        timeout: Duration | None = None,
    ) -> PendingWatch:
        """Opens a `Watch` of a key or prefix. Use `await`, `async with` or `async for`; it is active from then on."""
        return PendingWatch(
            Watch,
            lambda: self._client.watch(
                key, prefix=prefix, initial=initial, mark_synced=mark_synced, cursor=cursor, timeout=timeout
            ),
        )

    async def ttl(self, key: _Bytes, *, timeout: Duration | None = None) -> Ttl | None:
        """Returns when a key expires, or None if the key is absent."""
        return cast(Ttl | None, await self._client.ttl(key, timeout=timeout))

    async def set_ttl(
        self, key: _Bytes, ttl: Duration | None, *, if_revision: int | None = None, timeout: Duration | None = None
    ) -> bool:
        """Gives a key a new TTL, or with None removes its TTL. Returns whether the key exists."""
        return cast(bool, await self._client.set_ttl(key, ttl, if_revision=if_revision, timeout=timeout))

    def lease(
        self, ttl: Duration = 10.0, *, timeout: Duration | None = None, manual_renewal: bool = False
    ) -> Pending[Lease]:
        """Creates a `Lease`. Use `await` or `async with`."""
        return Pending(Lease, lambda: self._client.lease(ttl, timeout=timeout, manual_renewal=manual_renewal))

    async def revoke_lease(self, lease: _Lease, *, timeout: Duration | None = None) -> None:
        """Revokes a lease of any process, given its id, and waits until its keys are deleted."""
        await self._client.revoke_lease(lease, timeout=timeout)

    def lock(
        self,
        name: _Bytes,
        *,
        ttl: Duration = 10.0,
        timeout: Duration | None = None,
        label: str | None = None,
        manual_renewal: bool = False,
    ) -> Pending[Lock]:
        """Waits for a `Lock`; ConflictError after `timeout` seconds (None: no limit). Use `await` or `async with`."""
        return Pending(
            Lock, lambda: self._client.lock(name, ttl=ttl, timeout=timeout, label=label, manual_renewal=manual_renewal)
        )

    async def try_lock(
        self, name: _Bytes, *, ttl: Duration = 10.0, label: str | None = None, manual_renewal: bool = False
    ) -> Lock | None:
        """Like `lock`, but returns None instead of waiting if the lock is held."""
        native = await self._client.try_lock(name, ttl=ttl, label=label, manual_renewal=manual_renewal)
        return None if native is None else Lock(native)

    def campaign(
        self,
        name: _Bytes,
        value: _Bytes,
        *,
        ttl: Duration = 10.0,
        timeout: Duration | None = None,
        manual_renewal: bool = False,
    ) -> Pending[Lock]:
        """Waits until elected, and gives the leadership as a `Lock`. Use `await` or `async with`."""
        return Pending(
            Lock, lambda: self._client.campaign(name, value, ttl=ttl, timeout=timeout, manual_renewal=manual_renewal)
        )

    async def leader(self, name: _Bytes, *, timeout: Duration | None = None) -> Entry | None:
        """Returns the leader of an election as an `Entry` whose revision is its token, or None if there is none."""
        return cast(Entry | None, await self._client.leader(name, timeout=timeout))

    def observe(self, name: _Bytes, *, timeout: Duration | None = None) -> PendingWatch:
        """Opens a `Watch` of an election's leader. Use `await`, `async with` or `async for`."""
        return PendingWatch(Watch, lambda: self._client.observe(name, timeout=timeout))
