"""A mapping of text keys to JSON values."""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, MutableMapping, ValuesView
from typing import Any, TypeVar, cast, overload

from ._json_codec import JsonCodec, unchanged
from ._map import Map
from ._native import Client, Transaction
from ._snapshot import Snapshot
from ._transaction_client import TransactionClient
from ._types import Duration
from ._update import MISSING

_T = TypeVar("_T")
_D = TypeVar("_D")


def _as_client(source: Client | Transaction | Snapshot) -> Client:
    if isinstance(source, Transaction):
        return cast(Client, TransactionClient(source))
    if isinstance(source, Snapshot):
        return cast(Client, source._client)
    if not isinstance(source, Client):
        raise TypeError("client must be a blocking distkv.Client; for asyncio, use distkv.aio.JsonMap")
    return source


class JsonMap(MutableMapping[str, _T]):
    """The keys with a prefix, as a dictionary with `str` keys whose values are stored as JSON.

        >>> tags = distkv.JsonMap[list[str]](db, "tags/")
        >>> tags["ada"] = ["admin"]
        >>> tags.modify("ada", lambda old: [*old, "author"])
        ['admin', 'author']
        >>> db.get("tags/ada")
        b'["admin","author"]'

    decode: converts parsed JSON to a value, such as `User.model_validate` or `lambda fields: User(**fields)`.
    encode: converts a value to what `json.dumps` accepts, such as `dataclasses.asdict`.

    A value that is read is a copy: assign it again, or use `modify`. Otherwise it behaves like `Map`.

    In place of a client it takes a `Transaction`, or a `Snapshot`, which it can only read; see `within`.
    """

    def __init__(
        self,
        client: Client | Transaction | Snapshot,
        prefix: str | bytes,
        *,
        decode: Callable[[Any], _T] = unchanged,
        encode: Callable[[_T], object] = unchanged,
    ) -> None:
        self._client = _as_client(client)
        self._codec = JsonCodec(prefix, decode, encode)
        self._map = Map(self._client, prefix)
        self._dumps, self._loads = self._codec.dumps, self._codec.loads

    def within(self, view: Transaction | Snapshot) -> JsonMap[_T]:
        """Returns the same map, whose reads and writes are those of a transaction or a snapshot.

        >>> users = distkv.JsonMap(db, "users/")
        >>> def rename(tx):
        ...     users.within(tx)["grace"] = users.within(tx).pop("ada", {})
        >>> db.transact(rename)
        >>> dict(users)
        {'grace': {}}
        """
        return JsonMap(view, self._codec.prefix, decode=self._codec.decode, encode=self._codec.encode)

    def __getitem__(self, key: str) -> _T:
        return self._loads(key, self._map[key])

    def __setitem__(self, key: str, value: _T) -> None:
        self.put(key, value)

    def __delitem__(self, key: str) -> None:
        del self._map[key]

    def __contains__(self, key: object) -> bool:
        return key in self._map

    def __iter__(self) -> Iterator[str]:
        return (key.decode() for key in self._map)

    def __reversed__(self) -> Iterator[str]:
        return (key.decode() for key in reversed(self._map))

    def __len__(self) -> int:
        return len(self._map)

    def __bool__(self) -> bool:
        return bool(self._map)

    def __repr__(self) -> str:
        return f"distkv.JsonMap({self._client!r}, {self._map._prefix!r})"

    def items(self) -> ItemsView[str, _T]:
        """Returns a view of the pairs. Each iteration is one scan."""
        return _Items(self)

    def values(self) -> ValuesView[_T]:
        """Returns a view of the values. Each iteration is one scan."""
        return _Values(self)

    def put(self, key: str, value: _T, *, ttl: Duration | None = None) -> None:
        """Sets a value, which expires after `ttl` if that is given."""
        self._client.put(self._map._key(key), self._dumps(value), ttl=ttl)

    def modify(self, key: str, change: Callable[[_T], _T], default: _T = MISSING) -> _T:
        """Atomically replaces a value with `change(value)`, keeps its TTL, and returns the new value.

        An absent key counts as `default`, or raises KeyError.
        `change` runs again after a conflict, and must not return None.
        """
        initial = None if default is MISSING else self._dumps(default).encode()
        name = self._map._key(key)

        def rewrite(tx: Transaction) -> _T:
            stored = tx.get(name)
            changed = self._codec.changed(key, initial if stored is None else stored, change)
            tx.put(name, self._dumps(changed), keep_ttl=True)
            return changed

        return self._client.transact(rewrite)

    def setdefault(self, key: str, default: Any = None) -> _T:
        """Atomically sets a key to `default` if it is absent, and returns its value."""
        return self._loads(key, self._map.setdefault(key, self._dumps(default)))

    @overload
    def pop(self, key: str, /) -> _T: ...
    @overload
    def pop(self, key: str, /, default: _D) -> _T | _D: ...
    def pop(self, key: str, /, default: Any = MISSING) -> Any:
        """Atomically deletes a key and returns its value. A value that cannot be decoded stays."""
        value = self._map._take(key, lambda stored: self._loads(key, stored), default)
        if value is MISSING:
            raise KeyError(key)
        return value

    def popitem(self) -> tuple[str, _T]:
        """Atomically deletes the first key and returns it with its value."""
        while (first := self._map._first()) is not None:
            try:
                return first.decode(), self.pop(first.decode())
            except KeyError:
                continue
        raise KeyError("popitem(): the map is empty")

    def clear(self) -> None:
        """Deletes all keys with the prefix."""
        self._map.clear()


class _Items(ItemsView[str, _T]):
    _mapping: JsonMap[_T]

    def __iter__(self) -> Iterator[tuple[str, _T]]:
        for key, stored in self._mapping._map.items():
            yield key.decode(), self._mapping._loads(key.decode(), stored)


class _Values(ValuesView[_T]):
    _mapping: JsonMap[_T]

    def __iter__(self) -> Iterator[_T]:
        return (value for _, value in self._mapping.items())

    def __contains__(self, value: object) -> bool:
        return any(value == other for other in self)
