"""The operations that the cache adapters share. A TTL of None is permanent, and one of 0 or less is already over."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, Literal, TypeVar

import distkv

from ._namespace import Namespace

_T = TypeVar("_T")

# A call may have 10,000 keys and 16 MiB. These leave room for one more value of the largest size.
_BATCH_KEYS = 1000
_BATCH_BYTES = 4 << 20
_LONGEST_TTL = 100 * 365 * 24 * 3600


def _chunks(items: Iterable[_T]) -> Iterator[list[_T]]:
    rest = iter(items)
    while chunk := list(islice(rest, _BATCH_KEYS)):
        yield chunk


def _is_over(ttl: float | None) -> bool:
    return ttl is not None and ttl <= 0


def _capped(ttl: float | None) -> float | None:
    return None if ttl is None else min(ttl, _LONGEST_TTL)


def _consistency(client: distkv.Client) -> Literal["linearizable", "lease"]:
    return "lease" if client._has_local_reads() else "linearizable"


class CacheStore(Namespace):
    """Serialized values by a framework's keys. Unconditional writes return True, unlike their `fail_open` fallback."""

    def get(self, key: str) -> bytes | None:
        client = self.client
        return client.get(self.key(key), consistency=_consistency(client))

    def has(self, key: str) -> bool:
        return self.get(key) is not None

    def delete(self, key: str) -> bool:
        return self.client.delete(self.key(key))

    def set(self, key: str, value: bytes, ttl: float | None) -> bool:
        if _is_over(ttl):
            self.delete(key)
        else:
            self.client.put(self.key(key), value, ttl=_capped(ttl))
        return True

    def add(self, key: str, value: bytes, ttl: float | None) -> bool:
        if _is_over(ttl):
            return not self.has(key)
        try:
            self.client.put(self.key(key), value, ttl=_capped(ttl), if_absent=True)
        except distkv.ConflictError:
            return False
        return True

    def touch(self, key: str, ttl: float | None) -> bool:
        return self.delete(key) if _is_over(ttl) else self.client.set_ttl(self.key(key), _capped(ttl))

    def increment(
        self, key: str, delta: int, loads: Callable[[bytes], Any], dumps: Callable[[Any], bytes | None]
    ) -> int | None:
        """Atomically adds to a value and keeps its TTL. Returns the sum, or None if the key is absent."""
        total = None

        def change(stored: bytes | None) -> bytes | None:
            nonlocal total
            total = None if stored is None else loads(stored) + delta
            return None if total is None else dumps(total)

        self.modify(self.key(key), change)
        return total

    def get_many(self, keys: Iterable[str]) -> list[bytes | None]:
        values: list[bytes | None] = []
        for chunk in _chunks(map(self.key, keys)):
            found = self.client.get_many(chunk, by_partition=True, consistency=_consistency(self.client))
            values += map(found.get, chunk)
        return values

    def delete_many(self, keys: Iterable[str]) -> bool:
        for chunk in _chunks(map(self.key, keys)):
            self.client.batch([("delete", key) for key in chunk], by_partition=True)
        return True

    def set_many(self, values: Mapping[str, bytes], ttl: float | None) -> bool:
        if _is_over(ttl):
            return self.delete_many(values)
        batch, size = {}, 0
        for count, (key, value) in enumerate(values.items(), 1):
            batch[self.key(key)] = value
            size += len(value)
            if count == len(values) or len(batch) == _BATCH_KEYS or size >= _BATCH_BYTES:
                self.client.put_many(batch, ttl=_capped(ttl), by_partition=True)
                batch, size = {}, 0
        return True
