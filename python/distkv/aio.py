"""distkv for asyncio: the same operations, as awaitables.

    >>> import asyncio
    >>> from distkv import aio
    >>> async def main():
    ...     async with aio.open("data") as db:            # or aio.connect("10.0.0.1:7400"), or aio.Node(...)
    ...         await asyncio.gather(*(db.put(f"user/{n}", name) for n, name in enumerate(["Ada", "Grace"])))
    ...         async for key, value in db.scan(prefix="user/"):
    ...             print(key, value)
    >>> asyncio.run(main())
    b'user/0' b'Ada'
    b'user/1' b'Grace'

Cancelling a call also cancels its request on the node, but a cancelled write may have been applied. A client may be
used from several event loops, one at a time. Anything not described here, including errors, is as in `distkv`. A
waiting call occupies no thread; only `close` starts one.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from typing import (
    TYPE_CHECKING,
    Any,
    Literal,
    Self,
    TypeAlias,
    TypeVar,
    Unpack,
    cast,
    overload,
)

import distkv

from . import _attempts, _native, _update
from ._aio_backup import BackupMethods as _BackupMethods
from ._aio_backup import restore, verify_backup
from ._aio_calls import ForwardedMethods as _ForwardedMethods
from ._aio_coordination import CoordinationMethods as _CoordinationMethods
from ._aio_coordination import Lease, Lock, Watch
from ._aio_json_map import JsonMap
from ._aio_mapping import MappingMethods as _MappingMethods
from ._aio_mutex import Mutex
from ._aio_queue import Job, Queue
from ._aio_ranges import RangeMethods as _RangeMethods
from ._aio_scan import Scan
from ._aio_snapshot import Snapshot
from ._aio_threads import close_on_thread as _close_on_thread
from ._aio_transaction import Transaction
from ._aio_transaction import TransactionMethods as _TransactionMethods
from ._aio_worker import WorkerMethods as _WorkerMethods
from ._by_key import ByKey
from ._coordination import NO_FENCE as _NO_FENCE
from ._entry import Entry
from ._reports import Status
from ._settings import ConnectSettings as _ConnectSettings
from ._settings import Settings as _Settings
from ._types import Duration, FilePath, Location

__all__ = [
    "Client",
    "Job",
    "JsonMap",
    "Lease",
    "Lock",
    "Mutex",
    "Node",
    "Queue",
    "Scan",
    "Snapshot",
    "Transaction",
    "Watch",
    "connect",
    "open",
    "restore",
    "verify_backup",
]

if TYPE_CHECKING:
    from _typeshed import SupportsKeysAndGetItem
    from typing_extensions import Buffer

    from ._native import _Fence, _Lease

    _Bytes: TypeAlias = Buffer | str
    _Consistency: TypeAlias = Literal["linearizable", "lease", "stale"]
    _Prefer: TypeAlias = Literal["leader", "nearest"]
    _Change: TypeAlias = tuple[Literal["put"], _Bytes, _Bytes] | tuple[Literal["delete"], _Bytes]

_T = TypeVar("_T")


class Client(
    _BackupMethods,
    _CoordinationMethods,
    _ForwardedMethods,
    _MappingMethods,
    _TransactionMethods,
    _WorkerMethods,
    _RangeMethods,
):
    """An asynchronous key-value client, created by `connect`, `open` or `Node.client`. The constructor wraps any
    `distkv.Client`, which remains usable. See `distkv.Client` for details of each operation."""

    def __init__(self, client: distkv.Client) -> None:
        self._sync = client
        # The same, whose calls come to futures of the event loop that runs.
        self._client: Any = cast(Any, client)._awaiting()

    def queue(self, name: _Bytes) -> Queue:
        """Returns the `Queue` with this name. It makes no network call, so it is not awaited."""
        return Queue(self, name)

    async def put(
        self,
        key: _Bytes,
        value: _Bytes,
        *,
        if_revision: int | None = None,
        if_absent: bool = False,
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool = False,
        fence: _Fence = _NO_FENCE,
        timeout: Duration | None = None,
    ) -> int:
        """Sets the value of a key and returns its new revision."""
        # Each keyword costs time to parse.
        if ttl is None and lease is None and keep_ttl is False and fence is _NO_FENCE:
            put = self._client.put(key, value, if_revision=if_revision, if_absent=if_absent, timeout=timeout)
        else:
            more = {"ttl": ttl, "lease": lease, "keep_ttl": keep_ttl, "fence": fence}
            put = self._client.put(key, value, if_revision=if_revision, if_absent=if_absent, timeout=timeout, **more)
        return cast(int, await put)

    @overload
    async def get(
        self,
        key: _Bytes,
        default: None = None,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[True] = True,
        timeout: Duration | None = None,
    ) -> bytes | None: ...
    @overload
    async def get(
        self,
        key: _Bytes,
        default: None = None,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[False],
        timeout: Duration | None = None,
    ) -> memoryview | None: ...
    @overload
    async def get(
        self,
        key: _Bytes,
        default: _T,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[True] = True,
        timeout: Duration | None = None,
    ) -> bytes | _T: ...
    @overload
    async def get(
        self,
        key: _Bytes,
        default: _T,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[False],
        timeout: Duration | None = None,
    ) -> memoryview | _T: ...
    async def get(
        self,
        key: _Bytes,
        default: Any = None,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: bool = True,
        timeout: Duration | None = None,
    ) -> Any:
        """Returns the value of a key, or `default` if it is absent."""
        return await self._client.get(key, default, consistency=consistency, prefer=prefer, copy=copy, timeout=timeout)

    async def get_entry(
        self,
        key: _Bytes,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: Duration | None = None,
    ) -> Entry | None:
        """Returns a key's value, revision and read consistency level, or None if it is absent."""
        got = self._client.get_entry(key, consistency=consistency, prefer=prefer, timeout=timeout)
        return cast(Entry | None, await got)

    @overload
    async def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[False] = False,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        by_partition: bool = False,
        timeout: Duration | None = None,
    ) -> ByKey[bytes | None]: ...
    @overload
    async def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: Literal[True],
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        by_partition: bool = False,
        timeout: Duration | None = None,
    ) -> ByKey[Entry | None]: ...
    async def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        revisions: bool = False,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        by_partition: bool = False,
        timeout: Duration | None = None,
    ) -> ByKey[Any]:
        """Reads many keys in one call and returns their values, or with `revisions` their entries, by key."""
        got = self._client.get_many(
            keys,
            revisions=revisions,
            consistency=consistency,
            prefer=prefer,
            by_partition=by_partition,
            timeout=timeout,
        )
        return cast("ByKey[Any]", await got)

    async def put_many(
        self,
        mapping_or_pairs: Mapping[Any, _Bytes] | Iterable[tuple[_Bytes, _Bytes]],
        *,
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool = False,
        by_partition: bool = False,
        timeout: Duration | None = None,
    ) -> ByKey[int]:
        """Sets the values of many keys in one call and returns their new revisions, by key."""
        put = self._client.put_many(
            mapping_or_pairs, ttl=ttl, lease=lease, keep_ttl=keep_ttl, by_partition=by_partition, timeout=timeout
        )
        return cast("ByKey[int]", await put)

    async def batch(
        self, changes: Iterable[_Change], *, by_partition: bool = False, timeout: Duration | None = None
    ) -> list[int | bool]:
        """Applies many changes in one call, all or none, or with `by_partition` atomically within each partition."""
        return cast(list[int | bool], await self._client.batch(changes, by_partition=by_partition, timeout=timeout))

    async def delete(
        self,
        key: _Bytes,
        *,
        if_revision: int | None = None,
        fence: _Fence = _NO_FENCE,
        timeout: Duration | None = None,
    ) -> bool:
        """Deletes a key and returns whether it existed."""
        return cast(bool, await self._client.delete(key, if_revision=if_revision, fence=fence, timeout=timeout))

    @overload
    async def update(
        self,
        /,
        key: _Bytes,
        change: Callable[[bytes | None], _Bytes | None | Awaitable[_Bytes | None]],
        *,
        ttl: Duration | None = None,
        keep_ttl: bool | None = None,
        timeout: Duration | None = None,
    ) -> int | None: ...
    @overload
    async def update(
        self,
        key: SupportsKeysAndGetItem[Any, _Bytes] | Iterable[tuple[_Bytes, _Bytes]] = (),
        /,
        *,
        timeout: Duration | None = None,
        **keywords: _Bytes,
    ) -> None: ...
    async def update(
        self,
        /,
        key: Any = _update.MISSING,
        change: Any = _update.MISSING,
        *,
        timeout: Duration | None = None,
        **keywords: Any,
    ) -> int | None:
        """`update(key, change)` is an atomic read-modify-write, and `update(other)` writes a mapping or pairs; see
        `distkv.Client.update`. `change` may be a coroutine function."""
        if not _update.is_read_modify_write(key, change, keywords):
            for batch in _update.batches(key, keywords, timeout):
                await self._client.put_many(batch, timeout=timeout)
            return None
        if not callable(change):
            raise TypeError(f"change must be callable, not `{type(change).__name__}`")
        update = self._client._update(key, timeout=timeout, **keywords)
        changed: Any = None
        while True:
            over, found = await self._client._next(update, changed)
            if over:
                return cast(int | None, found)
            changed = change(found)
            if inspect.isawaitable(changed):
                changed = await changed

    async def close(self) -> None:
        """Closes the client, and its node if `open` created it. Closing twice is not an error."""
        await _close_on_thread(self._sync.close)

    async def __aenter__(self) -> Self:
        self._sync.__enter__()
        return self

    async def __aexit__(self, *exception: object) -> None:
        _attempts.leave_client(self._sync, exception)
        await self.close()

    def __repr__(self) -> str:
        return f"<distkv.aio.Client over {self._sync!r}>"


class Node:
    """A running member of a cluster, in this process; `async with`, or `await`, starts it. It takes the same arguments
    as `distkv.Node`."""

    def __init__(self, data_dir: FilePath | None = None, **settings: Unpack[_Settings]) -> None:
        self._awaited = _native.Awaited()
        self._start: Callable[[], asyncio.Future[distkv.Node]] = lambda: self._awaited.node(data_dir, **settings)
        self._node: distkv.Node | None = None
        self._starting = asyncio.Lock()

    def _running(self) -> distkv.Node:
        if self._node is None:
            raise distkv.ClosedError("the node was not started: await it")
        return self._node

    async def _started(self) -> Self:
        async with self._starting:
            if self._node is None:
                self._node = await self._start()
        return self

    def __await__(self) -> Generator[Any, None, Self]:
        return self._started().__await__()

    async def __aenter__(self) -> Self:
        return await self._started()

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()

    @property
    def id(self) -> str:
        """The node's id."""
        return self._running().id

    @property
    def cluster(self) -> str:
        """The id of the cluster it belongs to."""
        return self._running().cluster

    @property
    def address(self) -> str:
        """The `HOST:PORT` advertised to other nodes and clients."""
        return self._running().address

    @property
    def http_address(self) -> str | None:
        """The `HOST:PORT` of `/metrics`, `/livez` and `/readyz`; None without `http_listen`."""
        return self._running().http_address

    async def metrics(self) -> str:
        """Returns the node's metrics in the Prometheus text format."""
        return await self._awaited.metrics(self._running())

    def client(self) -> Client:
        """Returns an in-process client of this node."""
        return Client(self._running().client())

    async def status(self) -> Status:
        """Returns the status of the node and its cluster."""
        return await self._awaited.status(self._running())

    async def drain(self) -> None:
        """Moves the replicas and the vote of an ephemeral node to other members, as `Client.drain` does."""
        await self._awaited.drain(self._running())

    async def leave(self, *, timeout: Duration | None = None) -> None:
        """Decommissions the node and returns once it is removed; close it afterwards. Cancellation stops only the wait,
        not the decommissioning."""
        seconds = _native.timeout_seconds(timeout)
        if not await _ends(self._awaited.leave(self._running()), seconds):
            raise distkv.TimeoutError(f"timed out waiting; the node is still leaving; node=`{self.id}`")

    async def wait_departed(self, *, timeout: Duration | None = None) -> bool:
        """Waits until the node is no longer a cluster member, and returns whether that has happened."""
        seconds = _native.timeout_seconds(timeout)
        return await _ends(self._awaited.departed(self._running()), seconds)

    async def close(self) -> None:
        """Stops the node. Closing twice is not an error."""
        if self._node is not None:
            await _close_on_thread(self._node.close)


async def _ends(future: asyncio.Future[None], timeout: float | None) -> bool:
    """Whether it comes to its end within that time; else it is cancelled."""
    try:
        async with asyncio.timeout(timeout) as limit:
            await future
    except TimeoutError:
        # It may be its own.
        if not limit.expired():
            raise
        return False
    return True


class _Opening:
    """What comes to a client: to be awaited, or entered."""

    def __init__(self, start: Callable[[_native.Awaited], asyncio.Future[distkv.Client]]) -> None:
        self._awaited = _native.Awaited()
        self._start = start
        self._client: Client | None = None
        self._opening = asyncio.Lock()

    async def _opened(self) -> Client:
        async with self._opening:
            if self._client is None:
                self._client = Client(await self._start(self._awaited))
            return self._client

    def __await__(self) -> Generator[Any, None, Client]:
        return self._opened().__await__()

    async def __aenter__(self) -> Client:
        return await self._opened()

    async def __aexit__(self, *exception: object) -> None:
        if self._client is not None:
            await self._client.__aexit__(*exception)


def connect(endpoints: Location, *, timeout: Duration = 5.0, **settings: Unpack[_ConnectSettings]) -> _Opening:
    """Connects to a cluster through any of its members: `await` it, or use it with `async with`.

    endpoints: `HOST:PORT` of members, a `distkv://` URL, a directory or `:memory:`, as for `distkv.connect`.
    timeout: seconds, a timedelta or text such as "5s", for connecting and for each call without its own.
    """
    return _Opening(lambda awaited: awaited.connect(endpoints, timeout, **settings))


def open(path: FilePath, *, shared: bool = False, **settings: Unpack[_Settings]) -> _Opening:
    """Opens a store in a directory: starts a node in this process, and returns a client of it.

    shared: let several processes open the directory. One runs the node, and another takes over when it ends.
    """
    return _Opening(lambda awaited: awaited.open(path, shared=shared, **settings))
