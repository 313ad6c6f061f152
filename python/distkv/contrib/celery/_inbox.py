"""Passes deliveries from the consumers' threads to the thread that runs a connection's callbacks."""

import socket
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any


class Inbox:
    """A queue of callbacks, for `drain_events` or kombu's event loop. Each consumer limits how many it adds."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._callbacks: deque[Callable[[], None]] = deque()
        self._loop: tuple[Any, socket.socket, socket.socket] | None = None

    @property
    def has_event_loop(self) -> bool:
        """Whether an event loop runs the callbacks."""
        return self._loop is not None

    def add(self, callback: Callable[[], None]) -> None:
        """Any thread may call this."""
        with self._changed:
            self._callbacks.append(callback)
            self._changed.notify()
            if len(self._callbacks) == 1:
                self._wake_loop()

    def discard(self, callback: Callable[[], None]) -> None:
        """Removes all occurrences."""
        with self._changed:
            self._callbacks = deque(other for other in self._callbacks if other != callback)

    def run_one(self, timeout: float | None) -> bool:
        """Runs the next callback. Returns False if there was none in time."""
        with self._changed:
            if not self._changed.wait_for(lambda: self._callbacks, timeout):
                return False
            callback = self._callbacks.popleft()
        callback()
        return True

    def attach(self, hub: Any) -> None:
        """Lets an event loop run the callbacks."""
        self.detach()
        receiver, sender = socket.socketpair()
        receiver.setblocking(False)
        sender.setblocking(False)
        hub.add_reader(receiver.fileno(), self._on_readable, receiver)
        with self._changed:
            self._loop = hub, receiver, sender
            self._wake_loop()

    def detach(self) -> None:
        """Undoes `attach`."""
        with self._changed:
            loop, self._loop = self._loop, None
        if loop:
            hub, receiver, sender = loop
            if receiver.fileno() in hub.readers:
                hub.remove(receiver.fileno())
            receiver.close()
            sender.close()

    def _wake_loop(self) -> None:
        if self._loop and self._callbacks:
            with suppress(BlockingIOError):
                self._loop[2].send(b"\0")

    def _on_readable(self, receiver: socket.socket) -> None:
        with suppress(BlockingIOError):
            receiver.recv(4096)
        try:
            # Only one: the solo pool runs a task in it, and the loop must acknowledge that and check for shutdown.
            self.run_one(0)
        finally:
            with self._changed:
                self._wake_loop()
