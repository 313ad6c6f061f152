"""`distkv.Queue`."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Unpack

from ._attempts import claimed, consumer_id
from ._native import Client, Job, to_bytes
from ._reports import DeadJob, QueueStats
from ._types import Duration
from ._worker import Stop, WorkerOptions

if TYPE_CHECKING:
    from ._native import _Bytes


class Queue:
    """A handle to a named job queue; `Client.queue` returns it.

    Each job is delivered at least once, to one consumer at a time. A name has 1 to 200 bytes and no "/".
    """

    __module__ = "distkv"

    def __init__(self, client: Client, name: _Bytes) -> None:
        self._client = client
        self.name = to_bytes("name", name)

    def put(self, value: _Bytes, *, delay: Duration = 0.0, timeout: Duration | None = None) -> str:
        """Adds a job that becomes ready after `delay`, and returns its id."""
        return self._client.enqueue(self.name, value, delay=delay, timeout=timeout)

    def put_many(
        self, values: Iterable[_Bytes], *, delay: Duration = 0.0, timeout: Duration | None = None
    ) -> list[str]:
        """Adds up to 5,000 jobs or 16 MiB, atomically and in order, and returns their ids."""
        return self._client.enqueue_many(self.name, values, delay=delay, timeout=timeout)

    def put_once(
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
        return self._client.enqueue_once(self.name, value, key, window=window, delay=delay, timeout=timeout)

    def work(
        self, handler: Callable[[Job], object], *, stop: Stop | None = None, **options: Unpack[WorkerOptions]
    ) -> None:
        """Calls `handler(job)` for each job until it is stopped, also through outages of the store.

        A job is acknowledged when its handler returns, unless the handler has ended it. An exception is logged to
        `distkv.queue`, and the job is retried. Handlers run on daemon threads.

        stop: an Event that stops the worker. So do SystemExit and KeyboardInterrupt in the calling thread, which are
            raised again afterwards.
        concurrency: how many handlers run at once; 1 by default.
        max_attempts: a job that has failed this often goes to the dead-letter list; 25, or 1.3 to 2.6 hours.
        backoff, max_backoff: as for `claim`; 1 second and 10 minutes.
        ttl: how long a claim outlasts a worker that has crashed; 30 seconds.
        time_limit: 30 minutes. A thread cannot be cancelled: the handler then sees `job.lost`, which fails the attempt,
            and counts toward `concurrency` until it returns. If it returns soon without looking, the job is done.
        stop_timeout: how long running handlers get after a stop, before their jobs are released; 10 seconds.
        """
        self._client.work({self.name: handler}, stop=stop, **options)

    def claim(
        self,
        timeout: Duration | None = None,
        *,
        ttl: Duration = 30.0,
        max_attempts: int = 25,
        manual_renewal: bool = False,
        backoff: Duration = 1.0,
        max_backoff: Duration = 600.0,
    ) -> Job | None:
        """Waits for the first ready job and claims it. Returns None if there was none in time.

        timeout: how long to wait. None: no limit.
        ttl: how long the claim outlasts a consumer that has crashed; at least 0.1 seconds.
        max_attempts: a job that was claimed this often and not acknowledged goes to the dead-letter list.
        manual_renewal: only `Job.renew` renews the claim, so a consumer that hangs loses it.
        backoff: the delay after a job's first failure. It doubles with each attempt up to `max_backoff`, and jitter
            takes off up to half.
        """
        consumer = consumer_id(threading.get_ident())
        job = self._client._claim(self.name, timeout, ttl, max_attempts, manual_renewal, backoff, max_backoff, consumer)
        if job is not None:
            try:
                claimed[job] = self._client
            except BaseException:  # from a signal handler; its traceback would keep the job claimed
                job._abandon()
                raise
            job._delivered = True
        return job

    def stats(self, *, timeout: Duration | None = None) -> QueueStats:
        """Counts the jobs, at a cost that does not depend on their number. `oldest_age` is in seconds."""
        return self._client.queue_stats(self.name, timeout=timeout)

    def dead(self, limit: int = 100, *, timeout: Duration | None = None) -> list[DeadJob]:
        """Returns the oldest jobs of the dead-letter list. `limit` is at most 1,000."""
        return self._client.dead_jobs(self.name, limit, timeout=timeout)

    def requeue(self, id: str, *, timeout: Duration | None = None) -> bool:
        """Moves a dead job to the end of the queue, and resets its attempt count. Returns whether it was
        dead."""
        return self._client.requeue_job(self.name, id, timeout=timeout)

    def requeue_all(self, *, timeout: Duration | None = None) -> int:
        """Requeues all dead jobs, oldest first, and returns their number. It is not atomic."""
        return self._client.requeue_dead_jobs(self.name, timeout=timeout)

    def delete(self, id: str, *, timeout: Duration | None = None) -> bool:
        """Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed."""
        return self._client.delete_job(self.name, id, timeout=timeout)

    def __repr__(self) -> str:
        return f"<distkv.Queue name={self.name!r}>"
