"""A mapping over the keys of a store that begin alike."""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterable, Iterator, KeysView, MutableMapping, Set, ValuesView
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, cast

from ._errors import ConflictError, InvalidArgumentError, TooLargeError
from ._native import Client, to_bytes

if TYPE_CHECKING:
    from typing_extensions import Buffer

    _Bytes: TypeAlias = Buffer | str

_T = TypeVar("_T")


class Map(MutableMapping[bytes, bytes]):
    """A dictionary of the keys with `prefix`, with the prefix removed. Other clients see and change the same data.

        >>> users = distkv.Map(db, "user/")
        >>> users["1"] = "Ada"
        >>> users[b"1"], users.setdefault("2", "Grace"), "3" in users
        (b'Ada', b'Grace', False)
        >>> users.update({"3": "Hedy"})
        >>> list(users), len(users)
        ([b'1', b'2', b'3'], 3)
        >>> dict(users.items()) == dict(users) == {b"1": b"Ada", b"2": b"Grace", b"3": b"Hedy"}
        True
        >>> users.pop("1"), users.popitem()
        (b'Ada', (b'2', b'Grace'))

    Keys and values may be given as str, encoded as UTF-8, and come back as bytes. Keys are in byte order. Each
    operation goes to the store and sees all previously acknowledged writes; `len`, iteration and the views are
    scans, with the guarantees of `Scan`. `pop`, `popitem` and `setdefault` are atomic; `update` puts one key at
    a time, while `Client.put_many` writes many at once. Any thread may use it.

    `len`, iteration, the views, `popitem` and `clear` skip the keys of locks, elections and queues, unless `prefix`
    starts with `_locks/`, `_elections/` or `_queues/`.
    """

    def __init__(self, client: Client, prefix: _Bytes = b"") -> None:
        self._client = client
        self._prefix = to_bytes("prefix", prefix)

    def _key(self, key: object) -> bytes:
        return self._prefix + to_bytes("key", key)

    def __getitem__(self, key: _Bytes) -> bytes:
        value = self._client.get(self._key(key))
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: _Bytes, value: _Bytes) -> None:
        self._client.put(self._key(key), value)

    def __delitem__(self, key: _Bytes) -> None:
        if not self._client.delete(self._key(key)):
            raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        try:
            return self._key(key) in self._client
        except UnicodeEncodeError:
            return False

    def __iter__(self) -> Iterator[bytes]:
        for key in self._client._scan_mapping(self._prefix, keys_only=True):
            yield key.removeprefix(self._prefix)

    def __reversed__(self) -> Iterator[bytes]:
        for key in self._client._scan_mapping(self._prefix, keys_only=True, reverse=True):
            yield key.removeprefix(self._prefix)

    def __len__(self) -> int:
        return self._client._count_mapping(self._prefix)

    def __bool__(self) -> bool:
        return self._first() is not None

    def _first(self) -> bytes | None:
        key: bytes | None = next(self._client._scan_mapping(self._prefix, keys_only=True, limit=1), None)
        return None if key is None else key.removeprefix(self._prefix)

    def __repr__(self) -> str:
        return f"distkv.Map({self._client!r}, {self._prefix!r})"

    def _pairs(self, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        for key, value in self._client._scan_mapping(self._prefix, reverse=reverse):
            yield key.removeprefix(self._prefix), value

    def keys(self) -> KeysView[bytes]:
        """Returns a view of the keys, in byte order. Each iteration is a scan."""
        return _Keys(self)

    def values(self) -> ValuesView[bytes]:
        """Returns a view of the values, in the order of their keys. Each iteration is a scan."""
        return _Values(self)

    def items(self) -> ItemsView[bytes, bytes]:
        """Returns a view of the `(key, value)` pairs, in key order. Each iteration is a scan."""
        return _Items(self)

    def setdefault(self, key: _Bytes, default: _Bytes = b"") -> bytes:
        """Sets a key to `default` (the empty value unless given) if it is absent, and returns its value."""
        name, made = self._key(key), to_bytes("default", default)
        while (value := self._client.get(name)) is None:
            try:
                self._client.put(name, made, if_absent=True)
            except ConflictError:
                continue
            return made
        return value

    def pop(self, key: _Bytes, *default: Any) -> Any:
        """Deletes a key and returns its value. If it is absent, returns `default` or raises KeyError."""
        if len(default) > 1:
            raise TypeError(f"pop expected at most 2 arguments, got {1 + len(default)}")
        if (value := self._take(key, bytes, None)) is not None:
            return value
        if not default:
            raise KeyError(key)
        return default[0]

    def _take(self, key: _Bytes, decode: Callable[[bytes], object], absent: object) -> Any:
        """Atomically deletes a key and returns its decoded value. Deletes nothing if `decode` raises."""
        name = self._key(key)
        while (entry := self._client.get_entry(name)) is not None:
            value = decode(entry.value)
            try:
                self._client.delete(name, if_revision=entry.revision)
            except ConflictError:
                continue
            return value
        return absent

    def popitem(self) -> tuple[bytes, bytes]:
        """Deletes the first key and returns it with its value."""
        while True:
            first = self._first()
            if first is None:
                raise KeyError("popitem(): the map is empty")
            value = self.pop(first, None)
            if value is not None:
                return first, value

    def clear(self, *, keep_locks: bool = False, keep_jobs: bool = False) -> None:
        """Deletes all keys of the mapping. It is not atomic.

        keep_locks: leave the keys of locks and elections even if the prefix names them.
        keep_jobs: the same, also for the keys of queues.
        """
        clear_prefix(self._client, self._prefix, keep_locks, keep_jobs)


def clear_prefix(client: Client, prefix: bytes, keep_locks: bool, keep_jobs: bool) -> Any:
    """Implements `clear`. For the client inside `distkv.aio`, it returns a future."""
    for name, keep in ("keep_locks", keep_locks), ("keep_jobs", keep_jobs):
        if not isinstance(keep, bool):
            raise TypeError(f"{name} must be bool, not `{type(keep).__name__}`")
    if keep_jobs:
        return client.delete_prefix_keeping_locks_and_jobs(prefix, allow_all=True)
    delete = client.delete_prefix_keeping_locks if keep_locks else client.delete_prefix
    return delete(prefix, allow_all=True)


def _encoded(given: object) -> object:
    """Converts text or a buffer to bytes. Anything else is unchanged."""
    try:
        return to_bytes("element", given)
    except (TypeError, UnicodeEncodeError):
        return given


class _SetView(Set[_T]):
    """Set operations in which text counts as its UTF-8 bytes.

    `&`, `isdisjoint` and `other - view` are inherited: they test each element of the other operand with `in`.
    """

    @staticmethod
    def _element(given: object) -> object:
        return _encoded(given)

    def _operand(self, other: Any, kind: type = Iterable) -> Any:
        # An operand that is not of `kind` is left for the inherited method to refuse.
        if isinstance(other, _SetView) or not isinstance(other, kind):
            return other
        return set(map(self._element, cast(Iterable[object], other)))

    def __sub__(self, other: Iterable[Any]) -> Set[_T]:
        return super().__sub__(self._operand(other))

    def __or__(self, other: Iterable[Any]) -> Set[Any]:
        return super().__or__(self._operand(other))

    def __xor__(self, other: Iterable[Any]) -> Set[Any]:
        return super().__xor__(self._operand(other))

    __ror__ = __or__
    __rxor__ = __xor__

    def __eq__(self, other: object) -> bool:
        return super().__eq__(self._operand(other, Set))

    def __le__(self, other: Set[Any]) -> bool:
        return super().__le__(self._operand(other, Set))

    def __lt__(self, other: Set[Any]) -> bool:
        return super().__lt__(self._operand(other, Set))

    def __ge__(self, other: Set[Any]) -> bool:
        return super().__ge__(self._operand(other, Set))

    def __gt__(self, other: Set[Any]) -> bool:
        return super().__gt__(self._operand(other, Set))


class _Keys(_SetView[bytes], KeysView[bytes]):  # type: ignore[misc]  # the stubs of KeysView return `set`
    """The keys, in either direction."""

    _mapping: Map

    def __reversed__(self) -> Iterator[bytes]:
        return reversed(self._mapping)

    def __repr__(self) -> str:
        return f"{self._mapping!r}.keys()"


class _Values(ValuesView[bytes]):
    """The values, out of one scan rather than a call for each."""

    _mapping: Map

    def __iter__(self) -> Iterator[bytes]:
        return (value for _, value in self._mapping._pairs())

    def __reversed__(self) -> Iterator[bytes]:
        return (value for _, value in self._mapping._pairs(reverse=True))

    def __contains__(self, value: object) -> bool:
        wanted = _encoded(value)
        return any(wanted == other for other in self)

    def __repr__(self) -> str:
        return f"{self._mapping!r}.values()"


class _Items(_SetView[tuple[bytes, bytes]], ItemsView[bytes, bytes]):  # type: ignore[misc]  # as for _Keys
    """Keys with their values, out of one scan rather than a call for each."""

    _mapping: Map

    @staticmethod
    def _element(given: object) -> object:
        return tuple(map(_encoded, given)) if isinstance(given, tuple | list) else given

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        return self._mapping._pairs()

    def __reversed__(self) -> Iterator[tuple[bytes, bytes]]:
        return self._mapping._pairs(reverse=True)

    def __contains__(self, item: object) -> bool:
        match item:
            case (key, value):
                try:
                    return self._mapping[cast("_Bytes", key)] == _encoded(value)
                except (KeyError, InvalidArgumentError, TooLargeError, UnicodeEncodeError):
                    return False
        return False

    def __repr__(self) -> str:
        return f"{self._mapping!r}.items()"
