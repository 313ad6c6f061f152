"""The lock of the Django cache, with the interface of redis-py's."""

import threading
import time
from types import SimpleNamespace
from typing import Self

import distkv

from ._namespace import Namespace

_SHORTEST_TTL = 0.1

# The locks that have a timeout, with its end. One that was extended counts as lost, so dropping it would release it.
_timed: dict[distkv.Lock, float] = {}


def _retain(lock: distkv.Lock, seconds: float) -> None:
    now = time.monotonic()
    _timed[lock] = now + seconds
    for other, end in _timed.copy().items():
        if end < now:
            _timed.pop(other, None)


class Lock:
    """A lock that ends `timeout` seconds after it is acquired. Without one, it is renewed while its holder lives.

    `distkv.ConflictError` takes the place of redis-py's `LockError`.
    """

    def __init__(
        self,
        store: Namespace,
        name: str,
        timeout: float | None,
        blocking: bool,
        blocking_timeout: float | None,
        thread_local: bool,
    ) -> None:
        self.name = name
        self.timeout = timeout
        self.blocking = blocking
        self.blocking_timeout = blocking_timeout
        self._store = store
        self._key = b"_locks/" + store.key(name)
        self._state = threading.local() if thread_local else SimpleNamespace()

    def acquire(
        self, sleep: float | None = None, blocking: bool | None = None, blocking_timeout: float | None = None
    ) -> bool:
        """Returns whether it has the lock. `sleep` is ignored, because waiters are queued and do not poll."""
        wait = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        if not (self.blocking if blocking is None else blocking):
            wait = 0
        client, name = self._store.client, self._store.key(self.name)
        try:
            if self.timeout:
                ttl = max(self.timeout, _SHORTEST_TTL)
                self._state.held = client.lock(name, ttl=ttl, timeout=wait, manual_renewal=True)
                _retain(self._state.held, ttl)
            else:
                self._state.held = client.lock(name, timeout=wait)
        except distkv.ConflictError:
            return False
        return True

    def release(self) -> None:
        """Raises if the lock was not held, or has expired."""
        lock, self._state.held = self._held(), None
        _timed.pop(lock, None)
        if not lock.release():
            raise self._expired()

    def locked(self) -> bool:
        """Whether anyone holds it."""
        return self._key in self._store.client

    def owned(self) -> bool:
        """Whether this object holds it."""
        lock = getattr(self._state, "held", None)
        entry = lock and self._store.client.get_entry(self._key)
        return lock is not None and entry is not None and entry.revision == lock.token

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Adds to the remaining time, or replaces it."""
        lock, client = self._held(), self._store.client
        if not self.timeout:
            raise distkv.InvalidArgumentError("a lock without a timeout is renewed by itself; give it one to extend it")
        left = None if replace_ttl else client.ttl(self._key)
        seconds = max(additional_time + ((left and left.remaining) or 0), _SHORTEST_TTL)
        try:
            if not client.set_ttl(self._key, seconds, if_revision=lock.token):
                raise self._expired()
        except distkv.ConflictError:
            raise self._expired() from None
        _retain(lock, seconds)
        return True

    def reacquire(self) -> bool:
        """Restarts the timeout."""
        return self.extend(self.timeout or 0, replace_ttl=True)

    def _held(self) -> distkv.Lock:
        lock: distkv.Lock | None = getattr(self._state, "held", None)
        if lock is None:
            raise distkv.ConflictError(f"the lock {self.name!r} is not held here; acquire it first")
        return lock

    def _expired(self) -> distkv.ConflictError:
        advice = "raise its timeout" if self.timeout else "this process was paused or could not reach the store"
        return distkv.ConflictError(f"the lock {self.name!r} has expired, so another may hold it; {advice}")

    def __enter__(self) -> Self:
        if not self.acquire():
            raise distkv.ConflictError(f"the lock {self.name!r} is held by another; raise blocking_timeout to wait")
        return self

    def __exit__(self, *exception: object) -> None:
        self.release()
