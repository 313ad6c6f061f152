"""The counterpart of `_gevent` for eventlet, which is used only if the program has imported it."""

import sys
from typing import Any

from . import _native


class Waiter:
    """One wait. It remembers a wakeup that arrives while its greenlet is not suspended."""

    def __init__(self) -> None:
        self.woken = False
        self.greenlet: Any = None

    def switch(self, _value: None = None) -> None:
        """Resumes the greenlet. Only the hub may call this."""
        self.woken = True
        if self.greenlet is not None:
            self.greenlet.switch()


class Waiters:
    """The greenlets of one hub that wait for distkv. They share one socket, through which other threads wake them."""

    def __init__(self, hub: Any) -> None:
        self.wakeups = _native.Wakeups()
        self._hub = hub
        self._listener: Any = None
        self._waiting = 0
        # The hub may still have a listener for a closed descriptor with the same number.
        hub.mark_as_reopened(self.wakeups.fileno())

    def new_waiter(self) -> Waiter:
        """Returns a waiter for one wait."""
        return Waiter()

    def wait(self, waiter: Waiter, timeout: float | None) -> None:
        """Switches to the hub until the waiter is woken or `timeout` seconds have passed."""
        hub = self._hub
        timer = None if timeout is None else hub.schedule_call_global(timeout, waiter.switch)
        self._waiting += 1
        try:
            if self._listener is None:
                self._listener = hub.add(hub.READ, self.wakeups.fileno(), self._resume, lambda _error: None, None)
            waiter.greenlet = sys.modules["greenlet"].getcurrent()
            while not waiter.woken:
                hub.switch()
        finally:
            waiter.greenlet = None
            self._waiting -= 1
            if timer is not None:
                timer.cancel()
            if self._waiting == 0:
                self._stop_listening()

    def _resume(self, _descriptor: int) -> None:
        if exiting:
            self._stop_listening()
        else:
            self.wakeups.resume()

    def _stop_listening(self) -> None:
        # A forked child shares the hub's epoll instance, so it would remove its parent's registration.
        if self._listener is not None and not self.wakeups.inherited:
            listener, self._listener = self._listener, None
            self._hub.remove(listener)


exiting = False


def current() -> Waiters | None:
    """Returns the waiters of this thread's hub, or None if a call has to block the thread."""
    # eventlet has no public way to find a hub without creating one.
    hub = getattr(getattr(sys.modules.get("eventlet.hubs"), "_threadlocal", None), "hub", None)
    if hub is None or sys.modules["greenlet"].getcurrent() is hub.greenlet:
        return None
    waiters: Waiters | None = getattr(hub, "_distkv_waiters", None)
    if waiters is None or waiters.wakeups.inherited:
        waiters = hub._distkv_waiters = Waiters(hub)
    return waiters
