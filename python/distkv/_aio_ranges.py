"""The asyncio client's scans and snapshots."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, overload

from ._aio_scan import Scan
from ._aio_snapshot import Snapshot
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes
    from ._types import _Consistency, _Prefer


class RangeMethods:
    """A base class of `aio.Client`."""

    _client: Any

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
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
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
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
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
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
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
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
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
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: Duration | None = None,
    ) -> Scan[Any]:
        """Returns an ordered scan of a key range, for `async for`."""
        scan = self._client.scan(
            prefix,
            start=start,
            end=end,
            after=after,
            reverse=reverse,
            limit=limit,
            keys_only=keys_only,
            revisions=revisions,
            consistency=consistency,
            prefer=prefer,
            timeout=timeout,
        )
        return Scan(scan)

    def snapshot(self, *, timeout: Duration | None = None) -> Snapshot:
        """Returns the state of all keys at one instant: `await` it, or use it with `async with`."""
        return Snapshot(lambda: self._client._snapshot(timeout))
