"""A cachelib backend."""

from datetime import timedelta
from typing import Any

from cachelib.base import BaseCache
from cachelib.serializers import BaseSerializer

from ._breaker import Breaker
from ._cache import CacheStore
from ._namespace import Location

__all__ = ["Cache"]

# The default of Flask-Session.
_SESSION_PREFIX = "session:"


class Cache(BaseCache):
    """Stores values under `cachelib/KEY_PREFIX/`, pickled unless `serializer` is replaced.

    location: a directory, a `distkv://` URL or a client.
    fail_open: during an outage, reads miss and writes are dropped instead of raising.
    settings: keywords of `distkv.connect`.
    """

    serializer = BaseSerializer()

    def __init__(
        self,
        location: Location,
        default_timeout: int | timedelta = 300,
        key_prefix: str | None = None,
        ignore_delete_many_errors: bool = True,
        *,
        fail_open: bool = False,
        **settings: Any,
    ) -> None:
        super().__init__(default_timeout, ignore_delete_many_errors)
        if not isinstance(fail_open, bool):
            del settings  # error reports show variables, and it may hold a token
            raise TypeError(f"fail_open must be True or False, not `{type(fail_open).__name__}`")
        self._store = CacheStore(location, "cachelib", key_prefix or "", settings)
        self._breaker = Breaker(self._store if fail_open else None)

    def _guard(self, *keys: str) -> Breaker:
        return self._breaker.for_keys(keys, _SESSION_PREFIX)

    def _ttl(self, timeout: int | timedelta | None) -> int | None:
        return self._normalize_timeout(timeout) or None

    def _load(self, stored: bytes | None) -> Any:
        return None if stored is None else self.serializer.loads(stored)

    def get(self, key: str) -> Any:
        return self._load(self._guard(key).call(None, self._store.get, key))

    def has(self, key: str) -> bool:
        return self._guard(key).call(False, self._store.has, key)

    def set(self, key: str, value: Any, timeout: int | timedelta | None = None) -> bool:
        stored = self.serializer.dumps(value)
        return stored is not None and self._guard(key).call(False, self._store.set, key, stored, self._ttl(timeout))

    def add(self, key: str, value: Any, timeout: int | timedelta | None = None) -> bool:
        stored = self.serializer.dumps(value)
        return stored is not None and self._guard(key).call(False, self._store.add, key, stored, self._ttl(timeout))

    def delete(self, key: str) -> bool:
        return self._guard(key).call(False, self._store.delete, key)

    def inc(self, key: str, delta: int = 1) -> int | None:
        """Adds atomically. A new counter gets the default timeout, and an existing one keeps its own."""
        return self._guard(key).call(None, self._increment, key, delta)

    def _increment(self, key: str, delta: int) -> int | None:
        if (initial := self.serializer.dumps(delta)) is None:
            return None
        while (total := self._store.increment(key, delta, self.serializer.loads, self.serializer.dumps)) is None:
            if self._store.add(key, initial, self._ttl(None)):
                return delta
        return total

    def dec(self, key: str, delta: int = 1) -> int | None:
        return self.inc(key, -delta)

    def get_many(self, *keys: str) -> list[Any]:
        found = self._guard(*keys).call(None, self._store.get_many, keys) or [None] * len(keys)
        return [self._load(stored) for stored in found]

    def set_many(self, mapping: dict[str, Any], timeout: int | timedelta | None = None) -> list[Any]:
        values = {key: stored for key in mapping if (stored := self.serializer.dumps(mapping[key])) is not None}
        return (
            list(values) if self._guard(*values).call(False, self._store.set_many, values, self._ttl(timeout)) else []
        )

    def delete_many(self, *keys: str) -> list[Any]:
        return list(keys) if self._guard(*keys).call(False, self._store.delete_many, keys) else []

    def clear(self) -> bool:
        self._store.clear()
        return True
