"""A storage for `limits`, and so for Flask-Limiter and SlowAPI. Importing this module registers `distkv://` URLs.

The times in a window count from the wall clock of its first caller. Later callers do not read their own clocks:
the value says at what time the key expires, and the store says how long that still takes.
"""

import struct
import time
from collections.abc import Callable
from math import floor
from typing import Any, NamedTuple, Self

from limits import storage

import distkv

from ._namespace import Location, Namespace

__all__ = ["Storage"]

# The suffixes of each strategy's keys.
_FIXED, _MOVING, _SLIDING = b"/fixed", b"/moving", b"/sliding"
# A moving window is a sequence of these: the time and cost of a hit. The last has no cost, and the key's expiry time.
_HIT = struct.Struct("<dq")
_COUNTERS = struct.Struct("<dqq")
_TTL_RESOLUTION = 0.001
# The most attempts to read a window together with its TTL.
_READS = 3
# Finds in a window's value the time at which its key expires.
_EndOf = Callable[[bytes | None], float | None]


def _hits(stored: bytes | None, since: float) -> list[tuple[float, int]]:
    return [hit for hit in _HIT.iter_unpack(stored or b"") if hit[0] >= since and hit[1]]


def _moving_end(stored: bytes | None) -> float | None:
    """When the key of a moving window expires. Earlier versions did not store that."""
    return next((at for at, cost in _HIT.iter_unpack((stored or b"")[-_HIT.size :]) if not cost), None)


def _sliding_end(stored: bytes | None, period: int) -> float | None:
    """When the key of a sliding window expires."""
    return None if stored is None else _COUNTERS.unpack(stored)[0] + 2 * period


class _Counters(NamedTuple):
    """A sliding window: the time at which the current period began, and the hits of two periods."""

    start: float
    previous: int
    current: int

    @classmethod
    def at(cls, now: float, stored: bytes | None, period: int) -> Self:
        if stored is not None:
            start, previous, current = _COUNTERS.unpack(stored)
            if now < start + period:
                return cls(start, previous, current)
            if now < start + 2 * period:
                return cls(start + period, current, 0)
        return cls(now, 0, 0)

    def remaining(self, now: float, period: int) -> float:
        """Seconds until the current period ends."""
        return min(self.start + period - now, period)


class Storage(storage.Storage, storage.MovingWindowSupport, storage.SlidingWindowCounterSupport):
    """Keeps the state of all three strategies under `limits/KEY_PREFIX/`. Each hit is atomic.

    uri: `distkv://HOST:PORT`, `distkv:///DIRECTORY` or another location.
    settings: keywords of `distkv.connect`.
    """

    STORAGE_SCHEME = ["distkv"]  # noqa: RUF012 (the base class declares an instance variable)

    def __init__(self, uri: Location, wrap_exceptions: bool = False, key_prefix: str = "", **settings: Any) -> None:
        super().__init__(wrap_exceptions=wrap_exceptions)
        self._store = Namespace(uri, "limits", key_prefix, settings)

    @property
    def base_exceptions(self) -> type[Exception]:
        return distkv.Error

    def _now(self, name: bytes, end: float | None) -> float:
        """The time of a window whose key expires at `end`."""
        ttl = None if end is None else self._store.client.ttl(name)
        if end is None or ttl is None or ttl.remaining is None:
            return time.time()
        return end - ttl.remaining

    def _hit(self, name: bytes, end_of: _EndOf, admit: Callable[[bytes | None, float], bytes | None]) -> bool:
        """Atomically replaces a window with what `admit` makes of it and its time, unless that is None."""

        def attempt(tx: distkv.Transaction) -> bool | None:
            stored = tx.get(name)
            end = end_of(stored)
            now = self._now(name, end)
            if (value := admit(stored, now)) is None:
                # No commit checks that the TTL was that of this value.
                return False if end is None or end_of(self._store.client.get(name)) == end else None
            new_end = end_of(value)
            ttl = None if new_end is None or new_end == end else new_end - now
            tx.put(name, value, ttl=ttl, keep_ttl=ttl is None)
            return True

        for _ in range(_READS):
            if (admitted := self._store.client.transact(attempt)) is not None:
                return admitted
        return False

    def _read_with_time(self, name: bytes, end_of: _EndOf) -> tuple[bytes | None, float]:
        """A window and its time. It is read again if its expiry has changed meanwhile, which happens once a period."""
        stored = self._store.client.get(name)
        for _ in range(_READS):
            end = end_of(stored)
            now = self._now(name, end)
            if end is None or end_of(stored := self._store.client.get(name)) == end:
                break
        return stored, now

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        return self._store.client.increment(self._store.key(key) + _FIXED, amount, ttl=expiry)

    def get(self, key: str) -> int:
        return int(self._store.client.get(self._store.key(key) + _FIXED) or 0)

    def get_expiry(self, key: str) -> float:
        ttl = self._store.client.ttl(self._store.key(key) + _FIXED)
        return time.time() + (0 if ttl is None else ttl.remaining or 0)

    def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        def admit(stored: bytes | None, now: float) -> bytes | None:
            hits = [*_hits(stored, now - expiry), (now, amount)]
            if sum(cost for _, cost in hits) > limit:
                return None
            end = _moving_end(stored)
            if end is None or end < now + expiry:
                end = now + 2 * expiry
            return b"".join(_HIT.pack(at, cost) for at, cost in hits if cost) + _HIT.pack(end, 0)

        return self._hit(self._store.key(key) + _MOVING, _moving_end, admit)

    def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        stored, now = self._read_with_time(self._store.key(key) + _MOVING, _moving_end)
        hits = _hits(stored, now - expiry)
        age = now - min((at for at, _ in hits), default=now)
        return time.time() - age, sum(cost for _, cost in hits)

    def acquire_sliding_window_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        def admit(stored: bytes | None, now: float) -> bytes | None:
            window = _Counters.at(now, stored, expiry)
            if floor(window.previous * window.remaining(now, expiry) / expiry) + window.current + amount > limit:
                return None
            return _COUNTERS.pack(window.start, window.previous, window.current + amount)

        return self._hit(self._store.key(key) + _SLIDING, lambda it: _sliding_end(it, expiry), admit)

    def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        stored, now = self._read_with_time(self._store.key(key) + _SLIDING, lambda it: _sliding_end(it, expiry))
        window = _Counters.at(now, stored, expiry)
        # `limits` takes these times modulo the period, so a whole period would read as none.
        remaining = min(window.remaining(now, expiry), expiry - _TTL_RESOLUTION)
        return window.previous, remaining if window.previous else 0, window.current, remaining + expiry

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        self.clear(key)

    def clear(self, key: str) -> None:
        name = self._store.key(key)
        deletes: list[Any] = [("delete", name + strategy) for strategy in (_FIXED, _MOVING, _SLIDING)]
        self._store.client.batch(deletes, by_partition=True)

    def reset(self) -> int:
        return self._store.clear()

    def check(self) -> bool:
        try:
            # Reaches every partition, and needs no permission beyond the prefix.
            list(self._store.client.scan(prefix=self._store.prefix, keys_only=True, limit=1))
        except distkv.Error:
            return False
        return True
