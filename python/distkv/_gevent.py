"""Suspends a greenlet while its call waits. gevent is used only if the program has imported it."""

import sys
from typing import Any

from . import _eventlet, _native

_READ = 1  # gevent's event mask for a readable descriptor

exiting = False


class Waiters:
    """The greenlets of one hub that wait for distkv. They share one socket, through which other threads wake them."""

    def __init__(self, hub: Any) -> None:
        self.wakeups = _native.Wakeups()
        self._hub = hub
        self._watcher = hub.loop.io(self.wakeups.fileno(), _READ)
        self._waiting = 0

    def new_waiter(self) -> Any:
        """Returns a `gevent.hub.Waiter` for one wait."""
        return sys.modules["gevent.hub"].Waiter(self._hub)

    def wait(self, waiter: Any, timeout: float | None) -> None:
        """Switches to the hub until the waiter is woken or `timeout` seconds have passed."""
        self._waiting += 1
        try:
            if not self._watcher.active:
                self._watcher.start(self._resume)
            if timeout is None:
                waiter.get()
                return
            with self._hub.loop.timer(timeout) as timer:
                timer.start(waiter.switch, None, update=True)
                waiter.get()
        finally:
            self._waiting -= 1
            # An active watcher would keep `gevent.wait()` from returning.
            if self._waiting == 0:
                self._watcher.stop()

    def _resume(self) -> None:
        if exiting or self.wakeups.inherited:
            self._watcher.stop()
        else:
            self.wakeups.resume()


def current() -> Waiters | _eventlet.Waiters | None:
    """Returns the waiters of this thread's hub, or None if a call has to block the thread.

    A thread without a hub has no other greenlets to run, and a callback in the hub cannot switch.
    """
    if exiting:
        return None
    # gevent has no public way to find a hub without creating one.
    find_hub = getattr(sys.modules.get("gevent._hub_local"), "get_hub_if_exists", None)
    hub = find_hub() if find_hub else None
    if hub is None:
        return _eventlet.current()
    if hub.dead or hub.loop is None or sys.modules["greenlet"].getcurrent() is hub:
        return None
    waiters: Waiters | None = getattr(hub, "_distkv_waiters", None)
    if waiters is None or waiters.wakeups.inherited:
        waiters = hub._distkv_waiters = Waiters(hub)
    return waiters


def sleep(seconds: float) -> bool:
    """Lets other greenlets run for a while. Returns False at once if the caller cannot switch."""
    waiters = current()
    if waiters is not None:
        waiters.wait(waiters.new_waiter(), seconds)
    return waiters is not None


def stop() -> None:
    """Leaves waiting greenlets suspended at exit, as gevent does. They would only report that their client closed."""
    global exiting
    exiting = _eventlet.exiting = True
