"""`distkv.Snapshot`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Literal, NoReturn, Self, TypeVar, overload

from ._by_key import ByKey
from ._entry import Entry
from ._native import Client, Scan
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes

_T = TypeVar("_T")


class Snapshot:
    """The state of all keys at one instant; `Client.snapshot` returns it. Any number of threads may read it.

        >>> db["stock/tea"] = "5"
        >>> with db.snapshot() as view:
        ...     db["stock/tea"] = "4"
        ...     view.get("stock/tea"), view.count("stock/")
        (b'5', 1)

    It sees every transaction whole or not at all, holds no lock, and has no limit on the keys that are read.

    The nodes keep the values that are replaced meanwhile, so close it after its use. It also ends after 10 minutes
    without a read, and if a node that holds a part of it stops. Reads then raise UnavailableError.
    """

    __module__ = "distkv"

    def __init__(self, client: Client) -> None:
        # The core's snapshot is a client that refuses writes.
        self._client: Any = client

    def __contains__(self, key: object) -> bool:
        return key in self._client

    @overload
    def get(self, key: _Bytes, default: None = None, *, timeout: Duration | None = None) -> bytes | None: ...
    @overload
    def get(self, key: _Bytes, default: _T, *, timeout: Duration | None = None) -> bytes | _T: ...
    def get(self, key: _Bytes, default: object = None, *, timeout: Duration | None = None) -> object:
        """Returns the value of a key, or `default` if it is absent."""
        return self._client.get(key, default, timeout=timeout)

    @overload
    def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> ByKey[bytes | None]: ...
    @overload
    def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> ByKey[Entry | None]: ...
    def get_many(
        self, keys: Iterable[_Bytes], *, revisions: bool = False, timeout: Duration | None = None
    ) -> ByKey[Any]:
        """Returns a dict from each key to its value, or None if it is absent; see `Client.get_many`."""
        found: ByKey[Any] = self._client.get_many(keys, revisions=revisions, timeout=timeout)
        return found

    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, bytes]]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
        revisions: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> Scan[bytes]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, bytes, int]]: ...
    @overload
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
        revisions: Literal[True],
        timeout: Duration | None = None,
    ) -> Scan[tuple[bytes, int]]: ...
    def scan(
        self,
        prefix: _Bytes | None = None,
        *,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        after: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        revisions: bool = False,
        timeout: Duration | None = None,
    ) -> Scan[Any]:
        """Returns an ordered scan of a key range, with the arguments of `Client.scan`."""
        scan: Scan[Any] = self._client.scan(
            prefix,
            start=start,
            end=end,
            after=after,
            reverse=reverse,
            limit=limit,
            keys_only=keys_only,
            revisions=revisions,
            timeout=timeout,
        )
        return scan

    def count(self, prefix: _Bytes = b"", *, timeout: Duration | None = None) -> int:
        """Returns the number of keys with a prefix."""
        return int(self._client.count(prefix, timeout=timeout))

    def close(self) -> None:
        """Ends the snapshot and its scans. Closing twice is not an error."""
        self._client.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a snapshot cannot be pickled; pass the client, and take a snapshot in the other process")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()
