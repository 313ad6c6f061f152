"""`distkv.aio.Queue` and `distkv.aio.Job`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Self, Unpack

from . import _native
from ._aio_coordination import Renewed
from ._attempts import claimed, consumer_id
from ._errors import Error, ForkedError
from ._native import to_bytes
from ._reports import DeadJob, QueueStats
from ._types import Duration
from ._worker import Stop, WorkerOptions

if TYPE_CHECKING:
    from ._native import _Bytes
    from .aio import Client


async def receive(claim: asyncio.Future[_native.Job | None]) -> _native.Job | None:
    """Awaits a claim. A task can be cancelled after the job has arrived, which is then released."""
    try:
        return await claim
    except BaseException:
        if claim.done() and not claim.cancelled() and claim.exception() is None and (job := claim.result()):
            job._abandon()
        raise


class Job(Renewed):
    """A claimed job, for `async with`; see `distkv.Job`. Renewal does not need the event loop."""

    __module__ = "distkv.aio"

    def _received(self) -> _native.Job:
        job: _native.Job = self._native
        job._delivered = True
        return job

    @property
    def queue(self) -> bytes:
        """The name of the job's queue, as bytes."""
        return self._received().queue

    @property
    def id(self) -> str:
        """The job's id, which is the same in every attempt."""
        return self._received().id

    @property
    def value(self) -> bytes:
        """The job's value."""
        return self._received().value

    @property
    def attempts(self) -> int:
        """How many times the job has been claimed, including this time."""
        return self._received().attempts

    async def ack(self) -> None:
        """Deletes the job, because it is done. ConflictError if the claim has ended."""
        await self._native.ack()

    async def retry(self, delay: Duration | None = None) -> None:
        """Returns the job to its queue after `delay` or the backoff; after its last attempt, to the dead letters."""
        await self._native.retry(delay)

    async def fail(self, error: str | BaseException) -> None:
        """As `retry`, with the claim's backoff as the delay. The dead-letter list keeps the last attempt's `error`."""
        await self._native.fail(error)

    async def release(self) -> None:
        """Returns the job to the end of its queue, without using up an attempt."""
        await self._native.release()

    async def __aenter__(self) -> Self:
        self._received().__enter__()
        return self

    async def __aexit__(self, *exception: object) -> None:
        failed = any(item is not None for item in exception)
        try:
            await self._native._end(exception)
        except ForkedError:
            pass
        except Error:
            # The job returns to its queue anyway, so the block's own exception matters more.
            if not failed:
                raise


class Queue:
    """A handle to a named job queue; `Client.queue` returns it.

    Each job is delivered at least once, to one consumer at a time. A name has 1 to 200 bytes and no "/".
    """

    __module__ = "distkv.aio"

    def __init__(self, client: Client, name: _Bytes) -> None:
        self._client = client
        self.name = to_bytes("name", name)

    async def put(self, value: _Bytes, *, delay: Duration = 0.0, timeout: Duration | None = None) -> str:
        """Adds a job that becomes ready after `delay`, and returns its id."""
        return await self._client.enqueue(self.name, value, delay=delay, timeout=timeout)

    async def put_many(
        self, values: Iterable[_Bytes], *, delay: Duration = 0.0, timeout: Duration | None = None
    ) -> list[str]:
        """Adds up to 5,000 jobs or 16 MiB, atomically and in order, and returns their ids."""
        return await self._client.enqueue_many(self.name, values, delay=delay, timeout=timeout)

    async def put_once(
        self,
        value: _Bytes,
        key: _Bytes,
        *,
        window: Duration = 600.0,
        delay: Duration = 0.0,
        timeout: Duration | None = None,
    ) -> str:
        """Adds a job, unless the queue got one with this `key` within that job's `window`. Returns the id of either,
        so the call can be repeated after a TimeoutError."""
        return await self._client.enqueue_once(self.name, value, key, window=window, delay=delay, timeout=timeout)

    async def work(
        self, handler: Callable[[Job], object], *, stop: Stop | None = None, **options: Unpack[WorkerOptions]
    ) -> None:
        """Runs `await handler(job)` in a task for each job until `stop` is set; see `distkv.Queue.work`.

        A handler is cancelled after `time_limit` or `stop_timeout`. Cancelling this call cancels the handlers at once,
        and releases their jobs.
        """
        await self._client.work({self.name: handler}, stop=stop, **options)

    async def claim(
        self,
        timeout: Duration | None = None,
        *,
        ttl: Duration = 30.0,
        max_attempts: int = 25,
        manual_renewal: bool = False,
        backoff: Duration = 1.0,
        max_backoff: Duration = 600.0,
    ) -> Job | None:
        """Waits for the first ready job and claims it, or returns None after `timeout`; see `distkv.Queue.claim`."""
        task = asyncio.current_task()
        options = (timeout, ttl, max_attempts, manual_renewal, backoff, max_backoff, consumer_id(id(task)))
        if (native := await receive(self._client._client._claim(self.name, *options))) is None:
            return None
        claimed[native] = self._client._sync
        job = Job(native)
        # If this call is a task of its own, as in `gather`, its result may never be taken. The job's first use counts.
        native._delivered = task is None or getattr(task.get_coro(), "cr_code", None) is not Queue.claim.__code__
        return job

    async def stats(self, *, timeout: Duration | None = None) -> QueueStats:
        """Counts the jobs, at a cost that does not depend on their number. `oldest_age` is in seconds."""
        return await self._client.queue_stats(self.name, timeout=timeout)

    async def dead(self, limit: int = 100, *, timeout: Duration | None = None) -> list[DeadJob]:
        """Returns the oldest jobs of the dead-letter list. `limit` is at most 1,000."""
        return await self._client.dead_jobs(self.name, limit, timeout=timeout)

    async def requeue(self, id: str, *, timeout: Duration | None = None) -> bool:
        """Moves a dead job to the end of the queue, and resets its attempt count. Returns whether it was dead."""
        return await self._client.requeue_job(self.name, id, timeout=timeout)

    async def requeue_all(self, *, timeout: Duration | None = None) -> int:
        """Requeues all dead jobs, oldest first, and returns their number. It is not atomic."""
        return await self._client.requeue_dead_jobs(self.name, timeout=timeout)

    async def delete(self, id: str, *, timeout: Duration | None = None) -> bool:
        """Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed."""
        return await self._client.delete_job(self.name, id, timeout=timeout)

    def __repr__(self) -> str:
        return f"<distkv.aio.Queue name={self.name!r}>"
