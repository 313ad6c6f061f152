"""`distkv.Mutex`, and what it shares with `distkv.aio.Mutex`."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from . import _gevent
from ._coordination import Fence
from ._errors import ConflictError, Error, InvalidArgumentError
from ._native import Client, Lock, timeout_seconds, to_bytes
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes


def wait_limit(blocking: bool, timeout: Duration | None) -> float | None:
    """Converts the arguments of `acquire` to seconds, or None for no limit."""
    seconds = timeout_seconds(timeout)
    if seconds is None or seconds == -1:
        return None if blocking else 0
    if not blocking:
        raise InvalidArgumentError("a call with blocking=False does not wait; omit the timeout")
    if not 0 <= seconds <= 1e9:
        raise InvalidArgumentError(
            f"time out of range; argument=`timeout` value=`{seconds}` allowed=`-1, or 0 to 1000000000 seconds`"
        )
    return seconds


def remaining(limit: float | None, started: float) -> float | None:
    """What is left of a wait."""
    return None if limit is None else max(0, limit - (time.monotonic() - started))


def _acquire(local: threading.Lock, limit: float | None) -> bool:
    # Without monkey patching, blocking here would also stop the greenlet that holds it.
    started, pause = time.monotonic(), 0.001
    while not local.acquire(blocking=False):
        left = remaining(limit, started)
        if left == 0 or not _gevent.sleep(min(pause, left or pause)):
            return local.acquire(timeout=-1 if left is None else left)
        pause = min(2 * pause, 0.02)
    return True


@dataclass
class _State:
    # Excludes the other users of the object even after the lock is lost, so `held` has one owner.
    local: Any
    held: Any = None


class MutexBase:
    """The state of a mutex."""

    def __init__(self, name: _Bytes, new_local: Callable[[], object]) -> None:
        self._name = to_bytes("name", name)
        self._key = b"_locks/" + self._name
        self._new_local = new_local
        self._by_process: dict[int, _State] = {}

    @property
    def _state(self) -> _State:
        # A forked child does not hold what its parent holds.
        pid = os.getpid()
        return self._by_process.get(pid) or self._by_process.setdefault(pid, _State(self._new_local()))

    def _held(self) -> Any:
        if (lock := self._state.held) is None:
            raise RuntimeError("the mutex is not held through this object; acquire it first")
        return lock

    def _check_not_lost(self, was_held: bool) -> None:
        if not was_held:
            raise ConflictError(
                "the lock was lost before it was released, so another holder may have run meanwhile; "
                f"fence the writes, or use a longer TTL lock=`{self._key!r}`"
            )

    @property
    def fence(self) -> Fence:
        """The `fence=` of the current acquisition. RuntimeError if there is none."""
        fence: Fence = self._held().fence
        return fence

    def __repr__(self) -> str:
        return f"<{type(self).__module__}.Mutex name={self._name!r}>"


class Mutex(MutexBase):
    """A reusable lock with the interface of `threading.Lock`. Threads may share it. It is not reentrant.

    Each acquisition calls `Client.lock` with these arguments, and `with` gives the resulting `Lock`.

        >>> mutex = distkv.Mutex(db, "counter")
        >>> for value in "12":
        ...     with mutex as lock:
        ...         revision = db.put("counter", value, fence=lock)
        >>> mutex.locked()
        False
    """

    __module__ = "distkv"

    def __init__(self, client: Client, name: _Bytes, *, ttl: Duration = 10.0, label: str | None = None) -> None:
        if not isinstance(client, Client):
            raise TypeError("client must be a distkv.Client; with asyncio, use distkv.aio.Mutex")
        super().__init__(name, threading.Lock)
        self._client, self._ttl, self._label = client, ttl, label

    def acquire(self, blocking: bool = True, timeout: Duration | None = -1) -> bool:
        """Waits for the lock for up to `timeout` seconds (-1 or None: no limit), and returns whether it has it."""
        state, limit, started = self._state, wait_limit(blocking, timeout), time.monotonic()
        if not _acquire(state.local, limit):
            return False
        try:
            wait = remaining(limit, started)
            state.held = self._client.lock(self._name, ttl=self._ttl, timeout=wait, label=self._label)
        except ConflictError:
            return False
        finally:
            if state.held is None:
                state.local.release()
        return True

    def release(self) -> None:
        """Releases the lock, from any thread. RuntimeError if it is not held; ConflictError if it was lost."""
        state, lock = self._state, self._held()
        try:
            state.held = None
            self._check_not_lost(lock.release())
        finally:
            state.local.release()

    def locked(self) -> bool:
        """Whether any process holds the lock."""
        return self._key in self._client

    def __enter__(self) -> Lock:
        self.acquire()
        lock: Lock = self._held()
        return lock

    def __exit__(self, *exception: object) -> None:
        try:
            self.release()
        except (Error, RuntimeError):
            # The block's own exception matters more.
            if all(item is None for item in exception):
                raise
