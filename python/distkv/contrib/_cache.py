"""The operations that the cache adapters share. A TTL of None is permanent, and one of 0 or less is already over."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from typing import Any, Literal, TypeVar

import distkv

from ._glob import Glob
from ._namespace import HASHED, Namespace, unescape
from ._size import set_quota

_T = TypeVar("_T")

# A call may have 10,000 keys and 16 MiB. These leave room for one more value of the largest size.
_BATCH_KEYS = 1000
_BATCH_BYTES = 4 << 20
_LONGEST_TTL = 100 * 365 * 24 * 3600
# Around the digits of an integer in pickle's text protocol, which all versions read and the store can increment.
_INTEGER = b"I", b"\n."


def _fits(value: object) -> bool:
    return type(value) is int and -(2**63) <= value < 2**63


def pickled_integer(value: Any) -> bytes | None:
    """A pickle for a counter, or None for any other value."""
    return (b"%d" % value).join(_INTEGER) if _fits(value) else None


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

    _max_size: int | None = None

    def limit(self, max_size: int | None, sessions: Callable[[], Iterable[str] | None]) -> None:
        """Makes the first write set a quota; see `set_quota`."""
        self._max_size, self._sessions = max_size, sessions

    def _writer(self) -> distkv.Client:
        if self._max_size is not None:
            set_quota(self, self._max_size, self._sessions)
        return self.client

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
            self._writer().put(self.key(key), value, ttl=_capped(ttl))
        return True

    def add(self, key: str, value: bytes, ttl: float | None) -> bool:
        if _is_over(ttl):
            return not self.has(key)
        try:
            self._writer().put(self.key(key), value, ttl=_capped(ttl), if_absent=True)
        except distkv.ConflictError:
            return False
        return True

    def touch(self, key: str, ttl: float | None) -> bool:
        return self.delete(key) if _is_over(ttl) else self.client.set_ttl(self.key(key), _capped(ttl))

    def increment(
        self, key: str, delta: int, loads: Callable[[bytes], Any], dumps: Callable[[Any], bytes | None]
    ) -> int | None:
        """Atomically adds to a value and keeps its TTL. Returns the sum, or None if the key is absent."""
        if _fits(delta) and dumps(delta) == pickled_integer(delta):
            # A value of another form needs the transaction, which conflicts with other callers.
            with suppress(distkv.InvalidArgumentError):
                return self.client._increment_within(self.key(key), delta, *_INTEGER)
        total = None

        def change(stored: bytes | None) -> bytes | None:
            nonlocal total
            total = None if stored is None else loads(stored) + delta
            return None if total is None else dumps(total)

        self.modify(self.key(key), change)
        return total

    def ttl(self, key: str) -> int | None:
        """Whole seconds, rounded; 0 if the key is absent, and None if it is permanent."""
        if (ttl := self.client.ttl(self.key(key))) is None:
            return 0
        return None if ttl.remaining is None else round(ttl.remaining)

    def matching(self, pattern: Glob) -> Iterator[str]:
        """Leaves out the keys that are hashed."""
        for key in self.client.scan(prefix=self.key_prefix(pattern.prefix), keys_only=True):
            segment = key.removeprefix(self.prefix)
            if not segment.startswith(HASHED):
                with suppress(UnicodeDecodeError):  # another program has written it
                    if pattern.matches(text := unescape(segment)):
                        yield text

    def clear_except(self, is_kept: Callable[[str], bool]) -> None:
        """As `clear`. The text of a hashed key is unknown, so `is_kept` gets its hash."""
        keys = self.client.scan(prefix=self.prefix, keys_only=True)
        self._delete_stored(key for key in keys if not is_kept(self._text(key)))

    def _text(self, key: bytes) -> str:
        try:
            return unescape(key.removeprefix(self.prefix))
        except UnicodeDecodeError:  # another program has written it
            return ""

    def _delete_stored(self, keys: Iterable[bytes]) -> int:
        """Returns the number of keys that existed."""
        deleted = 0
        for chunk in _chunks(keys):
            deleted += sum(self.client.batch([("delete", key) for key in chunk], by_partition=True))
        return deleted

    def delete_matching(self, pattern: Glob, is_kept: Callable[[str], bool]) -> int:
        """Returns the number of keys. It also deletes the hashed ones, since any of those may match."""
        if pattern.is_literal:
            return int(self.delete(pattern.prefix))
        deleted = self._delete_stored(self.key(name) for name in self.matching(pattern) if not is_kept(name))
        self.client.delete_prefix(self.prefix + HASHED)
        return deleted

    def get_many(self, keys: Iterable[str]) -> list[bytes | None]:
        values: list[bytes | None] = []
        for chunk in _chunks(map(self.key, keys)):
            found = self.client.get_many(chunk, by_partition=True, consistency=_consistency(self.client))
            values += map(found.get, chunk)
        return values

    def delete_many(self, keys: Iterable[str]) -> bool:
        self._delete_stored(map(self.key, keys))
        return True

    def set_many(self, values: Mapping[str, bytes], ttl: float | None) -> bool:
        if _is_over(ttl):
            return self.delete_many(values)
        batch, size = {}, 0
        for count, (key, value) in enumerate(values.items(), 1):
            batch[self.key(key)] = value
            size += len(value)
            if count == len(values) or len(batch) == _BATCH_KEYS or size >= _BATCH_BYTES:
                self._writer().put_many(batch, ttl=_capped(ttl), by_partition=True)
                batch, size = {}, 0
        return True
