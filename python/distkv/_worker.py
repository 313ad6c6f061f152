"""Runs a worker's handlers on threads. The core claims, retries and acknowledges the jobs."""

from __future__ import annotations

import inspect
import logging
import os
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Protocol, TypeAlias, TypedDict, Unpack

from . import _gevent
from ._attempts import STOPS, describe, worker_started
from ._errors import Error, InvalidArgumentError
from ._native import Client, Job, to_bytes
from ._types import Duration

Handlers: TypeAlias = dict[bytes, Callable[[Any], object]]

# `stop` is polled: a signal handler that sets a `threading.Event` can deadlock with a wait for it on its own thread.
POLL_SECONDS = 0.05
# How long a worker that has stopped waits for its threads or tasks to end.
CLEANUP_SECONDS = 1.0

_log = logging.getLogger("distkv.queue")


class Stop(Protocol):
    """An event of `threading`, `multiprocessing`, `asyncio` or `gevent`."""

    def is_set(self) -> bool: ...


class WorkerOptions(TypedDict, total=False):
    """The keywords of `work`; see `distkv.Queue.work`."""

    concurrency: int
    ttl: Duration
    max_attempts: int
    backoff: Duration
    max_backoff: Duration
    time_limit: Duration
    stop_timeout: Duration


def by_queue(handlers: object) -> Handlers:
    """Checks the argument `handlers`, and encodes its names."""
    if not isinstance(handlers, Mapping):
        raise TypeError(f"handlers must be a mapping of queue names to functions, not `{type(handlers).__name__}`")
    for handler in handlers.values():
        if not callable(handler):
            raise TypeError(f"a handler must be callable, not `{type(handler).__name__}`")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("a handler must not be a generator function, because calling one does not run it")
    encoded = {to_bytes("queue", name): handler for name, handler in handlers.items()}
    if len(encoded) < len(handlers):
        raise InvalidArgumentError("a queue has two handlers, under its name as str and as bytes; give one")
    return encoded


def stop_condition(stop: Stop | None) -> Callable[[], bool]:
    """Checks the argument `stop`, and returns its test."""
    if stop is None:
        return lambda: False
    if not callable(getattr(stop, "is_set", None)):
        raise TypeError(f"stop must be an Event, not `{type(stop).__name__}`")
    return stop.is_set


def reject_deferred(result: object) -> None:
    """Raises TypeError if a handler has returned its work undone, as a lambda around a coroutine function does."""
    if result is None:
        return
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()  # avoids a second report, the "never awaited" warning
        raise TypeError("the handler returned an awaitable, which this worker cannot run; use distkv.aio")
    if isinstance(result, Future):
        raise TypeError("the handler returned a future; wait for its result before returning")
    if inspect.isgenerator(result) or inspect.isasyncgen(result) or isinstance(result, map | filter):
        raise TypeError("the handler returned a generator or lazy iterator; do the work before returning")


def log_failure(job: Job, error: BaseException) -> None:
    """Logs a handler's exception with its traceback, except at exit, which closes the clients of running handlers."""
    if not _gevent.exiting:
        with suppress(Exception):  # a faulty log handler must not end the worker
            queue = job.queue.decode(errors="backslashreplace")
            _log.warning("a job has failed queue=%r job=%s attempt=%d", queue, job.id, job.attempts, exc_info=error)


def work(client: Client, handlers: object, stop: Stop | None, /, **options: Unpack[WorkerOptions]) -> None:
    """Implements `Client.work`."""
    checked, should_stop = by_queue(handlers), stop_condition(stop)
    if any(map(inspect.iscoroutinefunction, checked.values())):
        raise TypeError("the handler is a coroutine function, which this worker cannot run; use distkv.aio")
    if not should_stop():
        _Threads(client, checked, should_stop, options).run()


class _Threads:
    """One call of `work`. The calling thread runs no handler, so that it can return while one hangs."""

    def __init__(
        self, client: Client, handlers: Handlers, should_stop: Callable[[], bool], options: WorkerOptions
    ) -> None:
        self._handlers = handlers
        self._should_stop = should_stop
        self._pid = os.getpid()
        self._threads: list[threading.Thread] = []
        worker_started.set()
        self._worker, self._concurrency = client._worker(handlers, options)

    def run(self) -> None:
        try:
            for number in range(self._concurrency):
                thread = threading.Thread(target=self._serve, name=f"distkv-worker-{number}", daemon=True)
                thread.start()
                self._threads.append(thread)
            while not self._worker.wait_stopped(POLL_SECONDS):
                self._check_stop()
        except STOPS:
            self._worker.stop()
            with suppress(Error):
                self._worker.stopped()
            raise
        except Error:
            if not _gevent.exiting:
                raise
        finally:
            self._worker.stop_now()
            with suppress(Error):
                self._worker.stopped()
            deadline = time.monotonic() + CLEANUP_SECONDS
            for thread in self._threads:
                thread.join(max(deadline - time.monotonic(), 0))

    def _check_stop(self) -> bool:
        if stopping := self._should_stop():
            self._worker.stop()
        return stopping

    def _serve(self) -> None:
        try:
            with suppress(Error):  # the client is closed, which `run` reports
                while job := self._worker.next():
                    self._handle(job)
        finally:
            # The worker would claim jobs for a thread that is gone.
            self._worker.stop()

    def _handle(self, job: Job) -> None:
        if self._check_stop():
            self._worker.release(job)
            return
        job._delivered = True
        try:
            reject_deferred(self._handlers[job.queue](job))
        except BaseException as error:
            if os.getpid() != self._pid:
                raise
            log_failure(job, error)
            self._finish(job, error)
        else:
            self._finish(job, None)

    def _finish(self, job: Job, error: BaseException | None) -> None:
        # First, so that no job is claimed for the slot that becomes free.
        self._check_stop()
        self._worker.finish(job, None if error is None else describe(error))
