"""A cachelib backend."""

from datetime import timedelta
from typing import Any

from cachelib.base import BaseCache
from cachelib.serializers import BaseSerializer

from ._breaker import Breaker
from ._cache import CacheStore, pickled_integer
from ._namespace import Location
from ._size import parse_size

__all__ = ["Cache"]

# The default of Flask-Session.
_SESSION_PREFIX = "session:"


class Cache(BaseCache):
    """Stores values under `cachelib/KEY_PREFIX/`, pickled unless `serializer` is replaced.

    location: a directory, a `distkv://` URL or a client.
    fail_open: during an outage, reads miss and writes are dropped instead of raising. So are writes that find no space.
    max_size: bytes, or text such as "256MiB". Beyond it, the oldest writes are evicted, but no sessions.
    settings: keywords of `distkv.connect`.
    """

    serializer = BaseSerializer()
    _session_prefixes: tuple[str, ...] = (_SESSION_PREFIX,)

    def __init__(
        self,
        location: Location,
        default_timeout: int | timedelta = 300,
        key_prefix: str | None = None,
        ignore_delete_many_errors: bool = True,
        *,
        fail_open: bool = False,
        max_size: int | str | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(default_timeout, ignore_delete_many_errors)
        try:
            if not isinstance(fail_open, bool):
                raise TypeError(f"fail_open must be True or False, not `{type(fail_open).__name__}`")
            size = parse_size(max_size)
        except (TypeError, ValueError):
            del settings  # error reports show variables, and it may hold a token
            raise
        self._store = CacheStore(location, "cachelib", key_prefix or "", settings)
        self._store.limit(size, lambda: self._session_prefixes)
        self._breaker = Breaker(self._store if fail_open else None)

    def _guard(self, *keys: str) -> Breaker:
        return self._breaker.for_keys(keys, self._session_prefixes)

    def _ttl(self, timeout: int | timedelta | None) -> int | None:
        return self._normalize_timeout(timeout) or None

    def _load(self, stored: bytes | None) -> Any:
        return None if stored is None else self.serializer.loads(stored)

    def _dump(self, value: Any) -> bytes | None:
        is_pickle = type(self.serializer) is BaseSerializer
        return (is_pickle and pickled_integer(value)) or self.serializer.dumps(value)

    def get(self, key: str) -> Any:
        return self._load(self._guard(key).call(None, self._store.get, key))

    def has(self, key: str) -> bool:
        return self._guard(key).call(False, self._store.has, key)

    def set(self, key: str, value: Any, timeout: int | timedelta | None = None) -> bool:
        stored, ttl = self._dump(value), self._ttl(timeout)
        return stored is not None and self._guard(key).write(False, [key], self._store.set, key, stored, ttl)

    def add(self, key: str, value: Any, timeout: int | timedelta | None = None) -> bool:
        stored, ttl = self._dump(value), self._ttl(timeout)
        return stored is not None and self._guard(key).write(False, [], self._store.add, key, stored, ttl)

    def delete(self, key: str) -> bool:
        return self._guard(key).call(False, self._store.delete, key)

    def inc(self, key: str, delta: int = 1) -> int | None:
        """Adds atomically. A new counter gets the default timeout, and an existing one keeps its own."""
        return self._guard(key).write(None, [key], self._increment, key, delta)

    def _increment(self, key: str, delta: int) -> int | None:
        if (initial := self._dump(delta)) is None:
            return None
        while (total := self._store.increment(key, delta, self.serializer.loads, self._dump)) is None:
            if self._store.add(key, initial, self._ttl(None)):
                return delta
        return total

    def dec(self, key: str, delta: int = 1) -> int | None:
        return self.inc(key, -delta)

    def get_many(self, *keys: str) -> list[Any]:
        found = self._guard(*keys).call(None, self._store.get_many, keys) or [None] * len(keys)
        return [self._load(stored) for stored in found]

    def set_many(self, mapping: dict[str, Any], timeout: int | timedelta | None = None) -> list[Any]:
        values = {key: stored for key in mapping if (stored := self._dump(mapping[key])) is not None}
        done = self._guard(*values).write(False, values, self._store.set_many, values, self._ttl(timeout))
        return list(values) if done else []

    def delete_many(self, *keys: str) -> list[Any]:
        return list(keys) if self._guard(*keys).call(False, self._store.delete_many, keys) else []

    def clear(self) -> bool:
        self._store.clear_except(lambda key: key.startswith(self._session_prefixes))
        return True
