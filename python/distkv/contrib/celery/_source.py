"""Chooses among the queues that make up one of Celery's."""

import time
from collections.abc import Callable

import distkv

from ._consumer import Delivery
from ._store import PRIORITIES, SCHEDULED, SUFFIXES, Store

# How often the queues are tried that a site may never use. A scheduled task is ready well before its ETA.
_POLL_SECONDS = 3.0


class Source:
    """Claims from the first queue that has a job."""

    def __init__(self, store: Store, name: str, claim: Callable[[distkv.Queue, float], Delivery | None]) -> None:
        self._queues = {suffix: store.queue(name, suffix) for suffix in SUFFIXES}
        self._claim = claim
        self._due = dict.fromkeys(SUFFIXES, 0.0)
        self._uses_priorities = False
        self._latest = PRIORITIES[0]

    def claim(self, wait: float) -> Delivery | None:
        """Without `wait`, it tries the queues in order. Otherwise it waits at the one that had the latest job."""
        if wait:
            return self._claim(self._queues[self._latest], wait)
        for suffix, queue in self._queues.items():
            is_used = suffix == PRIORITIES[0] or (suffix != SCHEDULED and self._uses_priorities)
            if not is_used and time.monotonic() < self._due[suffix]:
                continue
            if delivery := self._claim(queue, 0):
                if suffix != SCHEDULED:
                    self._latest = suffix
                    self._uses_priorities |= suffix != PRIORITIES[0]
                return delivery
            self._due[suffix] = time.monotonic() + _POLL_SECONDS
        return None
