"""Drains ephemeral nodes before SIGTERM ends the process. The default action runs no exit handlers."""

import os
import signal
from contextlib import suppress
from types import FrameType

from . import _logs, _native

_owners: set[int] = set()


def drain_first() -> None:
    """Replaces only the default action, and only on the main thread. The program may replace it in turn."""
    _owners.add(os.getpid())
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        with suppress(ValueError):
            signal.signal(signal.SIGTERM, _terminate)


def drain_first_at(location: object) -> None:
    """The same, if the location is that of an ephemeral node."""
    if isinstance(location, str) and "ephemeral=true" in location:
        drain_first()


def _terminate(number: int, _: FrameType | None) -> None:
    try:
        # A supervisor may pass on a signal that the whole process group has received.
        signal.signal(number, signal.SIG_IGN)
        if os.getpid() in _owners:
            _native.close_all()
            _logs.finish()
    finally:
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        os._exit(128 + number)  # the first process of a container ignores the default action
