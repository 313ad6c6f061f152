"""Background threads that leave the signals for the process to the program's threads."""

import os
import threading
from collections.abc import Callable

from . import _native


def without_signals(run: Callable[[], object]) -> Callable[[], None]:
    """Wraps the function of a new thread. Call it on the thread that starts that one."""
    process, starter = os.getpid(), threading.get_native_id()

    def wrapped() -> None:
        # After monkey patching it is a greenlet on the program's own thread, which has another id after a fork.
        if os.getpid() == process and threading.get_native_id() != starter:
            _native.block_signals()
        run()

    return wrapped


def start(name: str, run: Callable[[], object]) -> None:
    """Starts a daemon thread."""
    threading.Thread(target=without_signals(run), name=name, daemon=True).start()
