"""`distkv.aio.Transaction`, and the methods of `distkv.aio.Client` for transactions."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypeVar, cast, overload

from ._by_key import ByKey
from ._coordination import NO_FENCE
from ._deferred import reject_deferred
from ._interrupted import interrupted
from ._native import Check
from ._types import Duration

if TYPE_CHECKING:
    from ._native import _Bytes, _Fence, _Job, _Lease, _Write

_T = TypeVar("_T")
_Call: TypeAlias = Coroutine[Any, Any, _T]


class Transaction:
    """One attempt of a transaction; see `distkv.Transaction`. Reads are awaited and may run concurrently.
    If the function returns before one has ended, `transact` raises TypeError and commits nothing.
    `put`, `put_many`, `add`, `delete`, `fence`, `enqueue` and `ack` only buffer, so they are not awaited."""

    __module__ = "distkv.aio"

    def __init__(self, attempt: Any) -> None:
        self._attempt = attempt
        self._unfinished: list[str] = []

    @cached_property
    def _modifying(self) -> asyncio.Lock:
        """For `JsonMap.modify`."""
        return asyncio.Lock()

    def _call(self, method: str, *arguments: Any, **options: Any) -> _Call[Any]:
        return self._track(method, lambda: getattr(self._attempt, method)(*arguments, **options))

    def _track(self, name: str, start: Callable[[], Awaitable[_T]]) -> _Call[_T]:
        """Records a call at once. A coroutine function would learn of it only if it is awaited."""

        async def call() -> _T:
            try:
                return await start()
            finally:
                self._unfinished.remove(name)

        self._unfinished.append(name)
        return call()

    def _reject_unfinished(self) -> None:
        if self._unfinished:
            raise TypeError(
                f"the transaction function returned before its call of `{self._unfinished[0]}` had ended; "
                "nothing was committed: await that call"
            )

    @overload
    def get(self, key: _Bytes, default: None = None) -> _Call[bytes | None]: ...
    @overload
    def get(self, key: _Bytes, default: _T) -> _Call[bytes | _T]: ...
    def get(self, key: _Bytes, default: Any = None) -> _Call[Any]:
        """Returns the value of a key, or `default` if it is absent."""
        return self._call("get", key, default)

    def get_many(self, keys: Iterable[_Bytes]) -> _Call[ByKey[bytes | None]]:
        """Returns a dict from each key, as bytes and in the order given, to its value or None."""
        return self._call("get_many", keys)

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
    ) -> _Call[list[tuple[bytes, bytes]]]: ...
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
    ) -> _Call[list[bytes]]: ...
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
    ) -> _Call[list[Any]]:
        """Returns a list of the `(key, value)` pairs in a range, or with `keys_only` of its keys."""
        return self._call(
            "scan", prefix, start=start, end=end, after=after, reverse=reverse, limit=limit, keys_only=keys_only
        )

    @overload
    def put(
        self,
        key: _Bytes,
        value: _Bytes,
        *,
        if_absent: Literal[False] | None = None,
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool | None = None,
    ) -> None: ...
    @overload
    def put(
        self,
        key: _Bytes,
        value: _Bytes,
        *,
        if_absent: Literal[True],
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool | None = None,
    ) -> _Call[None]: ...
    def put(
        self,
        key: _Bytes,
        value: _Bytes,
        *,
        if_absent: bool | None = None,
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool | None = None,
    ) -> _Call[None] | None:
        """Sets the value of a key when the transaction commits. With `if_absent` it reads, so it must be awaited."""
        if if_absent is True:
            return self._call("put", key, value, if_absent=True, ttl=ttl, lease=lease, keep_ttl=keep_ttl)
        self._attempt.put(key, value, if_absent=if_absent, ttl=ttl, lease=lease, keep_ttl=keep_ttl)
        return None

    def put_many(
        self,
        mapping_or_pairs: Mapping[Any, _Bytes] | Iterable[tuple[_Bytes, _Bytes]],
        *,
        ttl: Duration | None = None,
        lease: _Lease | None = None,
        keep_ttl: bool | None = None,
    ) -> None:
        """As `put`, for a mapping or an iterable of pairs."""
        self._attempt.put_many(mapping_or_pairs, ttl=ttl, lease=lease, keep_ttl=keep_ttl)

    def add(self, key: _Bytes, by: int = 1) -> None:
        """Adds to an integer when the transaction commits, without reading it, so that other adds do not conflict."""
        self._attempt.add(key, by)

    def increment(
        self, key: _Bytes, by: int = 1, *, ttl: Duration | None = None, keep_ttl: bool | None = None
    ) -> _Call[int]:
        """Adds to an integer when the transaction commits, and returns the sum. It reads, so it must be awaited."""
        return self._call("increment", key, by, ttl=ttl, keep_ttl=keep_ttl)

    def delete(self, key: _Bytes) -> None:
        """Deletes a key when the transaction commits."""
        self._attempt.delete(key)

    def fence(self, lock: _Fence) -> None:
        """Makes the commit depend on a lock: `transact` raises ConflictError if it is no longer held."""
        self._attempt.fence(lock)

    def enqueue(self, queue: _Bytes, value: _Bytes, *, delay: Duration = 0.0) -> str:
        """Adds a job to the queue with this name when the transaction commits, and returns its id."""
        return cast(str, self._attempt.enqueue(queue, value, delay=delay))

    def ack(self, job: _Job) -> None:
        """Acknowledges a job when the transaction commits: `transact` raises ConflictError if its claim is lost."""
        self._attempt.ack(job)


class TransactionMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    @overload
    async def transact(
        self, function: Callable[[Transaction], Awaitable[_T]], *, timeout: Duration | None = None
    ) -> _T: ...
    @overload
    async def transact(self, function: Callable[[Transaction], _T], *, timeout: Duration | None = None) -> _T: ...
    async def transact(self, function: Callable[[Transaction], Any], *, timeout: Duration | None = None) -> Any:
        """Runs `function`, usually a coroutine function, in a transaction and returns its result; see
        `distkv.Client.transact`. Cancellation commits nothing, unless the commit was already sent."""
        attempt = self._client._begin(function, timeout)
        task = asyncio.current_task()
        cancellations = task.cancelling() if task else 0
        outer = sys.exception()
        while True:
            transaction = Transaction(attempt)
            try:
                result = function(transaction)
                if inspect.isawaitable(result):
                    result = await result
                reject_deferred(result)
                # Delivers a cancellation that was requested since the function last suspended.
                await asyncio.sleep(0)
                transaction._reject_unfinished()
            except BaseException as error:
                # Clean-up code may have replaced the CancelledError. A retry would ignore the cancellation.
                if (task and task.cancelling() > cancellations) or interrupted(error, outer):
                    raise
                retry = await attempt._abort()
                if retry is None:
                    raise
            else:
                retry = await attempt._commit()
                if retry is None:
                    return result
            finally:
                attempt._close()
            attempt = retry

    async def commit(
        self,
        checks: Iterable[Check],
        writes: Iterable[_Write],
        *,
        fence: _Fence = NO_FENCE,
        timeout: Duration | None = None,
    ) -> list[int | bool]:
        """Applies all writes atomically if all checks hold, and returns a result per write."""
        return cast(list[int | bool], await self._client.commit(checks, writes, fence=fence, timeout=timeout))
