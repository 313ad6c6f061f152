"""Makes `distkv.Client` a `MutableMapping`, and adds its other methods that are written in Python.

A class of the extension module cannot inherit from a Python class, so `install` copies these methods into it.
"""

from __future__ import annotations

import inspect
from collections.abc import ItemsView, Iterator, KeysView, Mapping, MutableMapping, ValuesView
from typing import TYPE_CHECKING, Any

from . import _pickling, _update
from ._map import Map
from ._native import Client
from ._snapshot import Snapshot
from ._types import Duration
from ._update import MISSING

if TYPE_CHECKING:
    from ._native import _Bytes


class _Methods:
    def __len__(self: Any) -> int:
        return len(Map(self))

    def __bool__(self) -> bool:
        # Programs write `if db:` to test for None.
        return True

    def __reversed__(self: Any) -> Iterator[bytes]:
        return reversed(Map(self))

    def __eq__(self: Any, other: object) -> bool:
        # Clients compare by identity, in agreement with their hash.
        if isinstance(other, Client):
            return self is other
        if not isinstance(other, Mapping):
            return NotImplemented
        remaining = dict(other.items())
        return all(remaining.pop(key, MISSING) == value for key, value in self.items()) and not remaining

    def __reduce__(self: Any) -> tuple[Any, ...]:
        return _pickling.reduce(self)

    def snapshot(self: Any, *, timeout: Duration | None = None) -> Snapshot:
        """Returns a `Snapshot`: the state of all keys at one instant during this call, for a `with` block."""
        return Snapshot(self._snapshot(timeout))

    def keys(self: Any) -> KeysView[bytes]:
        """Returns a view of the keys, in byte order. Each iteration is a scan."""
        return Map(self).keys()

    def values(self: Any) -> ValuesView[bytes]:
        """Returns a view of the values, in the order of their keys. Each iteration is a scan."""
        return Map(self).values()

    def items(self: Any) -> ItemsView[bytes, bytes]:
        """Returns a view of the `(key, value)` pairs, in key order. Each iteration is a scan."""
        return Map(self).items()

    def pop(self: Any, key: _Bytes, default: Any = MISSING) -> Any:
        """Atomically deletes a key and returns its value. If it is absent, returns `default` or raises KeyError."""
        return Map(self).pop(key) if default is MISSING else Map(self).pop(key, default)

    def popitem(self: Any) -> tuple[bytes, bytes]:
        """Atomically deletes the first key and returns it with its value. KeyError if the store is empty."""
        return Map(self).popitem()

    def setdefault(self: Any, key: _Bytes, default: _Bytes = b"") -> bytes:
        """Atomically sets a key to `default` (the empty value unless given) if it is absent, and returns its value."""
        return Map(self).setdefault(key, default)

    def clear(self: Any, *, keep_locks: bool = False, keep_jobs: bool = False) -> None:
        """Deletes every key except those of locks, elections and queues. Like `delete_prefix`, it is not atomic.

        keep_locks, keep_jobs: have an effect only for `Map.clear`.
        """
        Map(self).clear(keep_locks=keep_locks, keep_jobs=keep_jobs)

    def update(
        self: Any, /, key: Any = MISSING, change: Any = MISSING, *, timeout: Duration | None = None, **keywords: _Bytes
    ) -> Any:
        """`update(key, change)` is an atomic read-modify-write that retries on conflict. It returns the new
        revision, or None if `change` returned None to leave the key as it is.

        change: called on the calling thread with the value, or None if the key is absent, and again after each
            conflict. It may use the store. If it raises, nothing is written and the exception propagates.
        ttl: restarts the key's TTL, as `put` does.
        keep_ttl: whether the key keeps its TTL or lease. With neither argument it does.
        timeout: for all attempts together. ConflictError if conflicts last that long, or after 1000 of them.

            >>> for _ in range(3):
            ...     revision = db.update("counter", lambda value: str(int(value or 0) + 1))
            >>> db.get("counter")
            b'3'

        `update(other, **keywords)` writes a mapping or pairs of any number, as `dict.update` does. It is not
        atomic, and `timeout` applies to each request. The keywords `key`, `change` and `timeout` are never keys,
        and the options of `put` (`ttl`, `lease`, `fence`, `if_revision`, `if_absent`) raise TypeError. To write a key
        with such a name, pass it in `other`.

            >>> db.update({"a": "1"}, b="2")
            >>> db["a"], db["b"]
            (b'1', b'2')
        """
        if _update.is_read_modify_write(key, change, keywords):
            return self._update_key(key, change, timeout=timeout, **keywords)
        for batch in _update.batches(key, keywords, timeout):
            self.put_many(batch, timeout=timeout)
        return None


def install() -> None:
    """Adds the methods to `Client`, which keeps its hash, and registers it as a `MutableMapping`."""
    for name, method in vars(_Methods).items():
        if inspect.isfunction(method):
            method.__qualname__ = f"Client.{name}"
            setattr(Client, name, method)
    MutableMapping.register(Client)
