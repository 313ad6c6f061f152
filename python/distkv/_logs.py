"""Passes the core's log records to `logging` in the background, so that no node waits for a handler.

One thread polls the core's queue while a node or client is open. It is not a `threading.Thread`, because programs join
or count those. `logging` would register it as one, so each batch of records is delivered by a short-lived thread.
"""

import _thread
import contextlib
import logging
import sys
import threading
import time
import traceback
from collections.abc import Callable

from . import _gevent, _native, _threads, _uwsgi

# A greenlet's pause between polls grows from the first to the second while there are no records.
_POLL_SECONDS = 0.1
_IDLE_POLL_SECONDS = 1.0
_FLUSH_SECONDS = 2.0

# With those of `distkv.usage` and `distkv.queue`, the only record that reaches stderr without log handlers.
_SECURITY_WARNING = "allow_plaintext gives full access"

_Record = tuple[logging.Logger, int, str]


def _debug_enabled() -> bool:
    top = logging.getLogger("distkv")
    children = (logger for name, logger in top.manager.loggerDict.copy().items() if name.startswith("distkv."))
    return any(isinstance(logger, logging.Logger) and logger.isEnabledFor(logging.DEBUG) for logger in (top, *children))


def _is_wanted(logger: logging.Logger, level: int, message: str) -> bool:
    always = logger.name in ("distkv.usage", "distkv.queue") or message.startswith(_SECURITY_WARNING)
    return logger.isEnabledFor(level) and (always or logger.hasHandlers())


def _wanted(taken: list[tuple[str, int, str]]) -> list[_Record]:
    records = ((logging.getLogger(name), level, message) for name, level, message in taken)
    return [record for record in records if _is_wanted(*record)]


class _Overdue(BaseException):
    """Interrupts a blocked handler at exit."""


class _Forwarder:
    def __init__(self) -> None:
        # Released to wake the thread. An Event allocates a lock per wait, which later monkey patching would make green.
        self._wake = _thread.allocate_lock()
        # Always held. Waiting for it sleeps the way the thread does, whatever is monkey patched later.
        self._held = _thread.allocate_lock()
        self._held.acquire()
        self._library = str(getattr(_thread.start_new_thread, "__module__", "")).partition(".")[0]
        self._delivering = False
        self._ended = False
        self._abandoned = False
        self._logger: logging.Logger | None = None
        self.overdue = False

    def run(self) -> None:
        pause = _POLL_SECONDS
        while (taken := _native.take_logs(_debug_enabled())) is not None:
            if wanted := _wanted(taken):
                self._deliver_on_a_thread(wanted)
            if taken:
                pause = _POLL_SECONDS
                continue
            self._wake.acquire(timeout=pause)
            if self._library == "_thread":
                # Without records the thread then does not take the GIL, which is unsafe while a server forks from C.
                _native.wait_for_logs()
            else:
                pause = min(1.2 * pause, _IDLE_POLL_SECONDS)
        self._ended = True

    def _deliver_on_a_thread(self, records: list[_Record]) -> None:
        delivered = threading.Event()
        self._delivering = True
        try:
            threading.Thread(target=self._deliver, args=(records, delivered), name="distkv-logs", daemon=True).start()
        except RuntimeError:  # no thread can start during interpreter shutdown
            self._deliver(records, delivered)
        delivered.wait()
        self._delivering = False

    def _deliver(self, records: list[_Record], delivered: threading.Event) -> None:
        for self._logger, level, message in records:
            if self._abandoned:
                return
            try:
                self._logger.log(level, message)
            except _Overdue:
                raise
            except BaseException:  # even a handler's SystemExit must not end the delivery
                if logging.raiseExceptions and not self._abandoned:
                    with contextlib.suppress(Exception):
                        traceback.print_exc()
        delivered.set()

    def _deliver_here(self) -> bool:
        try:
            with sys.modules[self._library].Timeout(_FLUSH_SECONDS, _Overdue()):
                while not self.overdue and (taken := _native.take_logs(_debug_enabled())):
                    self._deliver(_wanted(taken), threading.Event())
        except _Overdue:
            self.overdue = True
        return not self.overdue

    def flush(self, still_needed: Callable[[], bool]) -> bool:
        """Waits, with a deadline, for the thread to deliver the queued records and end. Returns whether it has."""
        if _gevent.exiting and self._library in ("gevent", "eventlet") and not self._delivering:
            # The thread is a greenlet. Waiting for it would run the program's others, whose clients are closed by now.
            return self._deliver_here()
        deadline = time.monotonic() + _FLUSH_SECONDS
        while still_needed():
            with contextlib.suppress(RuntimeError):  # it is already released
                self._wake.release()
            # Without monkey patching, waiting for the lock would block other greenlets.
            if not _gevent.sleep(0.002):
                self._held.acquire(timeout=0.001)
            if self._ended:
                return True
            if time.monotonic() > deadline:
                self.overdue = True
                break
        return False

    def abandon(self) -> None:
        """Keeps `logging.shutdown` from waiting forever for a blocked handler."""
        self._abandoned = True
        logger = self._logger
        while logger is not None:
            for handler in logger.handlers:
                _detach_if_blocked(handler)
            logger = logger.parent


def _detach_if_blocked(handler: logging.Handler) -> None:
    if handler.lock is None:
        return
    if handler.lock.acquire(timeout=0.1):
        handler.lock.release()
        return
    handler.createLock()
    # The interpreter flushes the standard streams itself, and aborts if another thread is still writing to one.
    if getattr(handler, "stream", handler) not in (sys.stdout, sys.stderr):
        vars(handler).update(flush=lambda: None, close=lambda: None)


_forwarder: _Forwarder | None = None


def start() -> None:
    """Starts polling. The extension module calls this when nothing polls and a node or client is being opened."""
    global _forwarder
    if _uwsgi.forks_workers():
        with contextlib.suppress(OSError):  # the store works without logs
            _native.print_logs(logging.getLogger("distkv.audit").isEnabledFor(logging.INFO))
        return
    _forwarder = _Forwarder()
    try:
        _thread.start_new_thread(_threads.without_signals(_forwarder.run), ())
    except RuntimeError:  # during interpreter shutdown the store works without logs
        _forwarder = None


def flush() -> None:
    """Delivers the remaining records. The extension module calls this after the last node or client was closed."""
    if _forwarder is not None and not _forwarder.overdue:
        _forwarder.flush(_native.logs_draining)


def finish() -> None:
    """Delivers the remaining records at exit."""
    if _forwarder is not None and _native.end_logs() and not _forwarder.flush(lambda: True):
        _forwarder.abandon()
