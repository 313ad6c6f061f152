"""Runs a worker's handlers as asyncio tasks. The core claims, retries and acknowledges the jobs."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Unpack

from . import _native
from ._aio_queue import Job, receive
from ._attempts import describe, is_from_signal, is_stop, worker_started
from ._errors import Error
from ._worker import (
    CLEANUP_SECONDS,
    POLL_SECONDS,
    Handlers,
    Stop,
    WorkerOptions,
    by_queue,
    log_failure,
    reject_deferred,
    stop_condition,
)


class WorkerMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    async def work(
        self,
        handlers: Mapping[Any, Callable[[Job], object]],
        *,
        stop: Stop | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Runs one worker for up to 64 queues, which take turns and share its `concurrency`. See `Queue.work`.

        handlers: maps the name of each queue to its handler.
        """
        checked, should_stop = by_queue(handlers), stop_condition(stop)
        if not should_stop():
            await _Tasks(self._client, checked, should_stop, options).run()


class _Tasks:
    """One call of `work`, with a task for each job."""

    def __init__(
        self, client: Any, handlers: Handlers, should_stop: Callable[[], bool], options: WorkerOptions
    ) -> None:
        self._handlers = handlers
        self._should_stop = should_stop
        self._running: set[asyncio.Task[None]] = set()
        self._interrupted: set[asyncio.Task[None]] = set()
        # A SystemExit or KeyboardInterrupt that a handler has received.
        self._exit: BaseException | None = None
        worker_started.set()
        self._worker, _ = client._worker(handlers, options)
        self._dispatcher = asyncio.create_task(self._dispatch(), name="distkv-worker")

    async def run(self) -> None:
        try:
            while not self._dispatcher.done() and not self._check_stop():
                await asyncio.wait([self._dispatcher], timeout=POLL_SECONDS)
            self._worker.stop()
            await self._worker.stopped()
        except GeneratorExit:  # the event loop is gone
            self._worker.stop_now()
            raise
        except BaseException as error:
            await self._close(gracefully=is_stop(error))
            raise
        await self._close(gracefully=False)
        if self._exit is not None:
            raise self._exit
        if self._dispatcher.done():
            self._dispatcher.result()

    async def _close(self, gracefully: bool) -> None:
        try:
            if gracefully:
                self._worker.stop()
                with suppress(Error):
                    await self._worker.stopped()
        finally:
            self._worker.stop_now()
            with suppress(Error):
                await self._worker.stopped()
            await asyncio.wait([self._dispatcher, *self._running], timeout=CLEANUP_SECONDS)

    def _check_stop(self) -> bool:
        if stopping := self._exit is not None or self._should_stop():
            self._worker.stop()
        return stopping

    async def _dispatch(self) -> None:
        with suppress(Error):  # the client is closed, which `run` reports
            while job := await receive(self._worker.next()):
                task = asyncio.create_task(self._handle(job), name=f"distkv-job-{job.id}")
                self._running.add(task)
                task.add_done_callback(partial(self._forget, job))
                self._worker.interrupted(job).add_done_callback(partial(self._interrupt, task))

    def _interrupt(self, task: asyncio.Task[None], interrupted: asyncio.Future[bool]) -> None:
        if (interrupted.exception() or interrupted.result()) and task.cancel():
            self._interrupted.add(task)

    def _forget(self, job: _native.Job, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        self._interrupted.discard(task)
        # This counts only if the task has reported no outcome. It may have been cancelled before it started.
        self._worker.release(job)

    async def _handle(self, job: _native.Job) -> None:
        if self._check_stop() or job.lost:
            return
        job._delivered = True
        try:
            result = self._handlers[job.queue](Job(job))
            while inspect.isawaitable(result):
                result = await result
            reject_deferred(result)
        except GeneratorExit:
            raise
        except asyncio.CancelledError as error:
            if asyncio.current_task() in self._interrupted:
                return
            if self._dispatcher.cancelling() or is_stop(error):  # the program cancels all its tasks
                self._worker.stop()
            else:
                self._finish(job, error)
        except BaseException as error:
            # A job that makes its handler exit must use up its attempts.
            if is_from_signal(error) if isinstance(error, SystemExit) else is_stop(error):
                self._exit = error
                self._worker.stop()
            else:
                self._finish(job, error)
        else:
            # A handler that has caught its cancellation may have left its work undone.
            if asyncio.current_task() not in self._interrupted:
                self._finish(job, None)

    def _finish(self, job: _native.Job, error: BaseException | None) -> None:
        if error is not None:
            log_failure(job, error)
        # First, so that no job is claimed for the slot that becomes free.
        self._check_stop()
        self._worker.finish(job, None if error is None else describe(error))
