"""`distkv.aio.Mutex`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable
from typing import TYPE_CHECKING

from ._aio_coordination import CoordinationMethods, Lock
from ._errors import ConflictError, Error
from ._mutex import MutexBase, remaining, wait_limit
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes
    from .aio import Client


class Mutex(MutexBase):
    """A reusable lock for `async with`; see `distkv.Mutex`. The tasks of one event loop may share it."""

    __module__ = "distkv.aio"

    def __init__(self, client: Client, name: _Bytes, *, ttl: Duration = 10.0, label: str | None = None) -> None:
        if not isinstance(client, CoordinationMethods):
            raise TypeError("client must be a distkv.aio.Client; without asyncio, use distkv.Mutex")
        super().__init__(name, asyncio.Lock)
        self._client, self._ttl, self._label = client, ttl, label

    async def acquire(self, blocking: bool = True, timeout: Duration | None = -1) -> bool:
        """Waits for the lock for up to `timeout` seconds (-1 or None: no limit), and returns whether it has it."""
        state, limit, started = self._state, wait_limit(blocking, timeout), time.monotonic()
        try:
            async with asyncio.timeout(limit):
                await state.local.acquire()
        except TimeoutError:
            return False
        try:
            wait = remaining(limit, started)
            state.held = await self._client.lock(self._name, ttl=self._ttl, timeout=wait, label=self._label)
        except ConflictError:
            return False
        finally:
            if state.held is None:
                state.local.release()
        return True

    def release(self) -> Awaitable[None]:
        """Starts to release the lock, even without `await`, as with `asyncio.Lock`. RuntimeError if it is not held.

        Awaiting the result waits for the release, and raises ConflictError if the lock was lost.
        """
        state, lock = self._state, self._held()
        released = lock._native.release()
        state.held = None
        state.local.release()

        async def checked() -> None:
            self._check_not_lost(await released)

        # The pending call refers to the task, and ends it by the client's timeout.
        return asyncio.create_task(checked())

    async def locked(self) -> bool:
        """Whether any process holds the lock."""
        return await self._client.get(self._key) is not None

    async def __aenter__(self) -> Lock:
        await self.acquire()
        lock: Lock = self._held()
        return lock

    async def __aexit__(self, *exception: object) -> None:
        try:
            await self.release()
        except (Error, RuntimeError):
            # The block's own exception matters more.
            if all(item is None for item in exception):
                raise
