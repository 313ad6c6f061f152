"""Passes the core's log records to `logging` on a daemon thread, so that no node waits for a handler."""

import contextlib
import logging
import threading
import traceback

from . import _native

_POLL_SECONDS = 0.1
_EXIT_SECONDS = 2.0

# The only records that reach stderr in a program without log handlers.
_SECURITY_WARNINGS = ("listening beyond loopback without TLS", "allow_plaintext gives full access")


def _debug_enabled() -> bool:
    top = logging.getLogger("distkv")
    children = (logger for name, logger in top.manager.loggerDict.copy().items() if name.startswith("distkv."))
    return any(isinstance(logger, logging.Logger) and logger.isEnabledFor(logging.DEBUG) for logger in (top, *children))


class _Forwarder(threading.Thread):
    def __init__(self) -> None:
        super().__init__(name="distkv-logs", daemon=True)
        self._exiting = threading.Event()
        self._abandoned = False
        self._logger: logging.Logger | None = None

    def run(self) -> None:
        exiting = False
        while not exiting:
            exiting = self._exiting.wait(_POLL_SECONDS)
            for name, level, message in _native.take_logs(_debug_enabled()):
                if self._abandoned:
                    return
                self._deliver(name, level, message)

    def _deliver(self, name: str, level: int, message: str) -> None:
        try:
            logger = self._logger = logging.getLogger(name)
            if logger.hasHandlers() or message.startswith(_SECURITY_WARNINGS):
                logger.log(level, message)
        except BaseException:  # even a handler's SystemExit must not end this thread
            if logging.raiseExceptions and not self._abandoned:
                with contextlib.suppress(Exception):
                    traceback.print_exc()

    def finish(self) -> None:
        self._exiting.set()
        self.join(_EXIT_SECONDS)
        if not self.is_alive():
            return
        self._abandoned = True
        # `logging.shutdown` runs later and would wait forever for the lock of the blocked handler.
        logger = self._logger
        while logger is not None:
            for handler in logger.handlers:
                handler.createLock()
            logger = logger.parent


def start() -> None:
    """Starts the thread. The extension module calls this once per process."""
    # No thread can start during interpreter shutdown; the store then works without logs.
    with contextlib.suppress(RuntimeError):
        _Forwarder().start()


def finish() -> None:
    """Delivers the remaining records at exit, with a deadline."""
    for thread in threading.enumerate():
        if isinstance(thread, _Forwarder) and thread.is_alive():
            thread.finish()
