"""The part of stopping an ephemeral node that needs Python. The extension module drains it before any handler runs."""

import os
import signal
import sys
from contextlib import suppress
from types import FrameType

from . import _logs, _native, _uwsgi

_owners: set[int] = set()


def prepare() -> None:
    """Precedes the open of an ephemeral node.

    The default action runs no exit handlers, so on the main thread it is replaced by one that closes everything.
    """
    if not _owners:
        _uwsgi.warn_if_sigterm_reloads()
    _owners.add(os.getpid())
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        with suppress(ValueError):
            signal.signal(signal.SIGTERM, _terminate)


def prepare_at(location: object) -> None:
    """The same, if the location is that of an ephemeral node."""
    if isinstance(location, str) and _native.is_ephemeral(location):
        prepare()


def follow_celery() -> None:
    """Drains the pool's processes when their worker stops. They get no signal, and run no exit handlers."""
    if stopping := getattr(sys.modules.get("celery.signals"), "worker_shutting_down", None):
        stopping.connect(_drain_pool)


def _drain_pool(**_: object) -> None:
    _native.drain_children()


def finish() -> None:
    """Runs the handler of a program that ends during the drain, as one does that waited in `signal.pause`."""
    with suppress(SystemExit):
        _native.deliver_sigterm()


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
