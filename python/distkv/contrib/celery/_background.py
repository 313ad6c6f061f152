"""Writes on a thread, so that an outage does not block a worker's event loop."""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Generic, Literal, NamedTuple, TypeAlias, TypeVar

import distkv
from distkv import _threads

from ._store import RETRY_SECONDS, TRANSIENT, Store, log

_T = TypeVar("_T")

if TYPE_CHECKING:
    # A method of `Job`. After "retry" a message counts as redelivered, and after "release" it does not.
    _Ending: TypeAlias = Literal["ack", "retry", "release"]

_BATCH = 64
_IDLE_SECONDS = 1.0
_FLUSH_SECONDS = 5.0
_UNSENT_MESSAGES = 1000


class _Writer(ABC, Generic[_T]):
    """Handles requests in order. Its thread runs only while there are some."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._pending: deque[_T] = deque()
        self._running = False
        self._failing = False

    @abstractmethod
    def _write(self, requests: list[_T]) -> int:
        """Handles some of the first requests, and returns how many."""

    def flush(self, through_outage: bool = False, leaving: int = 0) -> None:
        """Waits for the pending requests, unless they make no progress. By default, a known outage ends the wait."""
        deadline = time.monotonic() + (_FLUSH_SECONDS if through_outage else 0)
        with self._changed:
            while len(self._pending) > leaving and self._running:
                if (self._failing and time.monotonic() >= deadline) or not self._changed.wait(_FLUSH_SECONDS):
                    break

    def _add(self, request: _T) -> None:
        with self._changed:
            self._pending.append(request)
            self._changed.notify_all()
            start, self._running = not self._running, True
        if start:
            try:
                _threads.start("distkv-write", self._run)
            except RuntimeError:  # no thread can start during interpreter shutdown, which returns claimed jobs
                self._running = False

    def _run(self) -> None:
        while True:
            with self._changed:
                if not self._changed.wait_for(lambda: self._pending, _IDLE_SECONDS):
                    self._running = False
                    return
                requests = list(islice(self._pending, _BATCH))
            handled = self._write(requests)
            with self._changed:
                for _ in range(handled):
                    self._pending.popleft()
                self._changed.notify_all()

    def _retry(self, call: Callable[[], None], give_up: Callable[[], bool]) -> None:
        while True:
            try:
                call()
                self._failing = False
                return
            except TRANSIENT:
                with self._changed:
                    if not self._failing:
                        self._failing = True
                        self._changed.notify_all()
                if give_up():
                    raise
            time.sleep(RETRY_SECONDS)


class _Request(NamedTuple):
    job: distkv.Job
    ending: _Ending
    done: Callable[[], None]


class Acknowledger(_Writer[_Request]):
    """Ends claims. A job counts toward the prefetch limit until `done` is called."""

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._store = store

    def submit(self, job: distkv.Job, ending: _Ending, done: Callable[[], None]) -> None:
        """Deletes a job or returns it to its queue. That is retried for as long as its claim lasts."""
        self._add(_Request(job, ending, done))

    def _write(self, requests: list[_Request]) -> int:
        batch = list(takewhile(lambda it: it.ending == "ack", requests)) or requests[:1]
        if len(batch) == 1 or not self._ack_all(batch):
            for request in batch:
                self._end(request.job, request.ending)
        for request in batch:
            request.done()
        return len(batch)

    def _ack_all(self, batch: list[_Request]) -> bool:
        def ack(tx: distkv.Transaction) -> None:
            for request in batch:
                tx.ack(request.job)

        try:
            self._store.client.transact(ack)
        except distkv.Error:
            return False
        return True

    def _end(self, job: distkv.Job, ending: _Ending) -> None:
        try:
            self._retry(getattr(job, ending), lambda: job.lost)
        except distkv.Error as error:
            if ending == "ack":
                log.warning("cannot acknowledge job %s, so it may be delivered again: %s", job.id, str(error))


class Outbox(_Writer[Callable[[], None]]):
    """Sends a worker's events and replies, which Celery would retry in its event loop without a limit."""

    _dropping = _closed = False

    def close(self) -> None:
        """Sends what is pending. During an outage, that is dropped."""
        self.flush()
        self._closed = True

    def submit(self, send: Callable[[], None]) -> None:
        """If the outbox is full, this waits, or drops the message during an outage."""
        self.flush(leaving=_UNSENT_MESSAGES - 1)
        warned, self._dropping = self._dropping, len(self._pending) >= _UNSENT_MESSAGES
        if not self._dropping:
            self._add(send)
        elif not warned:
            log.warning("dropping events until the store is available")

    def _write(self, requests: list[Callable[[], None]]) -> int:
        try:
            self._retry(requests[0], lambda: self._closed)
        except Exception as error:
            log.warning("cannot send an event or a reply: %s", str(error))
        return len(self._pending) if self._closed and self._failing else 1
