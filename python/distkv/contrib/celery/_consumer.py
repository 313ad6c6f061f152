"""Claims the jobs of one queue on a thread."""

import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any, TypeAlias

import distkv
from distkv import _threads

from . import _routes
from ._background import Acknowledger
from ._inbox import Inbox
from ._prefetch import Prefetch
from ._store import RETRY_SECONDS, TRANSIENT, log

Delivery: TypeAlias = tuple[distkv.Job, Any]

# The most jobs that wait for their callback, whatever the prefetch limit.
BUFFERED = 16
_WAIT_SECONDS = 1.0


class Consumer:
    """It retries during an outage. Any other error is raised on the connection's thread."""

    def __init__(
        self,
        queue: str,
        *,
        claim: Callable[[float], Delivery | None],
        deliver: Callable[[distkv.Job, Any], None],
        keep_queue: Callable[[], None],
        prefetch: Prefetch,
        inbox: Inbox,
        acknowledger: Acknowledger,
    ) -> None:
        self._queue = queue
        self._claim = claim
        self._deliver = deliver
        self._keep_queue = keep_queue
        self._prefetch = prefetch
        self._inbox = inbox
        self._acknowledger = acknowledger
        self._changed = threading.Condition()
        self._buffer: deque[Delivery] = deque()
        self._cancelled = False
        self._error: Exception | None = None
        self._kept = time.monotonic()
        _threads.start("distkv-consume", self._run)

    def cancel(self) -> None:
        """Returns the jobs that were not delivered. The thread ends after its current claim, whose job it returns."""
        # Celery calls this in a signal handler, maybe with another lock held, so no lock is taken inside this one.
        with self._changed:
            self._cancelled = True
            undelivered, self._buffer = self._buffer, deque()
            self._changed.notify()
        self._inbox.discard(self._deliver_next)
        for job, _ in undelivered:
            self._give_back(job)

    def _give_back(self, job: distkv.Job) -> None:
        self._acknowledger.submit(job, "release", self._prefetch.release)

    def _deliver_next(self) -> None:
        with self._changed:
            if not self._buffer:
                if self._error and not self._cancelled:
                    raise self._error
                return
            job, message = self._buffer.popleft()
            self._changed.notify()
        if job.lost:
            self._give_back(job)
        else:
            self._deliver(job, message)

    def _run(self) -> None:
        failing = False
        while not self._cancelled:
            try:
                self._fetch()
                if failing:
                    log.info("consuming from queue %r again", self._queue)
                failing = False
            except (*TRANSIENT, distkv.ConflictError) as error:
                if not failing:
                    log.warning("cannot consume from queue %r; retrying: %s", self._queue, str(error))
                failing = True
                time.sleep(RETRY_SECONDS)
            except Exception as error:
                self._error = error
                self._inbox.add(self._deliver_next)
                return

    def _stay_active(self) -> bool:
        """Keeps a temporary queue from expiring. Returns False once cancelled."""
        if not self._cancelled and time.monotonic() > self._kept + _routes.UNUSED_SECONDS / 3:
            self._keep_queue()
            self._kept = time.monotonic()
        return not self._cancelled

    def _fetch(self) -> None:
        with self._changed:
            has_room = self._changed.wait_for(lambda: len(self._buffer) < BUFFERED, _WAIT_SECONDS)
        if self._stay_active() and has_room and (delivery := self._claim_with_permit()):
            with self._changed:
                if accepted := not self._cancelled:
                    self._buffer.append(delivery)
            if accepted:
                self._inbox.add(self._deliver_next)
            else:
                self._give_back(delivery[0])

    def _claim_with_permit(self) -> Delivery | None:
        if not self._prefetch.acquire(self._stay_active):
            return None
        delivery = None
        try:
            if self._cancelled or (delivery := self._claim(0)):
                return delivery
        finally:
            if delivery is None:
                self._prefetch.release()
        # An empty queue waits without a permit, which the channel's other queues may need.
        if self._cancelled or (delivery := self._claim(_WAIT_SECONDS)) is None:
            return None
        if not self._cancelled and self._prefetch.acquire(lambda: False):
            return delivery
        delivery[0].release()
        return None
