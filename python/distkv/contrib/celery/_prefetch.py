"""The limit on the jobs that a channel holds."""

import threading
from collections import deque
from collections.abc import Callable


class Prefetch:
    """A semaphore whose limit can change; 0 is no limit. Waiters go in order, so no queue is starved."""

    def __init__(self, limit: int = 0) -> None:
        self._changed = threading.Condition()
        self._limit = limit
        self._held = 0
        self._waiters: deque[object] = deque()

    def set_limit(self, limit: int) -> None:
        """Applies to later acquisitions."""
        with self._changed:
            self._limit = limit
            self._changed.notify_all()

    def acquire(self, keep_waiting: Callable[[], bool]) -> bool:
        """Waits for a permit. `keep_waiting` is called once a second, without the lock."""
        waiter = object()

        def available() -> bool:
            return self._waiters[0] is waiter and not 0 < self._limit <= self._held

        self._waiters.append(waiter)
        try:
            while True:
                with self._changed:
                    if self._changed.wait_for(available, 1.0):
                        self._held += 1
                        return True
                if not keep_waiting():
                    return False
        finally:
            with self._changed:
                self._waiters.remove(waiter)
                self._changed.notify_all()

    def release(self) -> None:
        """Returns a permit."""
        with self._changed:
            self._held -= 1
            self._changed.notify_all()
