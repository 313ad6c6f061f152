"""Starts a cluster member in the background. Its peers need its vote, also if this process gets no request."""

import atexit
import copy
import logging
import os
import re
import time
from collections.abc import Callable

import distkv
from distkv import _gevent, _threads

# Node settings can only be in a directory's URL.
_MEMBER_URL = re.compile(
    r"\s*(?i:distkv)://(\.{0,2}|~)/[^?]*\?(.*&)?"
    r"(peers|listen|advertise|join|bootstrap|bootstrap_expect|ephemeral|http_listen)="
)
_POLL_SECONDS = 0.01
_RETRY_SECONDS = 1.0
_SETUP_SECONDS = 1.0
_EXIT_SECONDS = 1.0
# Just longer than the default `start_timeout`, whose error is more specific. With `peers`, a start has no limit.
_CALL_SECONDS = 65.0


def is_member(location: object) -> bool:
    """Whether the location is a directory with network settings."""
    return isinstance(location, str) and _MEMBER_URL.match(location) is not None


def wait_while(condition: Callable[[], bool], seconds: float = float("inf")) -> None:
    """Waits until the condition is false, or the time is over."""
    # Unlike a lock, polling works across forks, and between threads and greenlets with or without monkey patching.
    deadline = time.monotonic() + seconds
    while condition() and time.monotonic() < deadline:
        if not _gevent.sleep(_POLL_SECONDS):
            time.sleep(_POLL_SECONDS)


class Starter:
    """Calls `connect` on a thread until it succeeds or the process exits. A forked child needs its own."""

    def __init__(self, connect: Callable[[], None]) -> None:
        self._connect = connect
        self._pid = os.getpid()
        self._ended = False
        self._exiting = False
        self._error: distkv.Error | None = None

    def start(self) -> None:
        """Starts the thread, and waits briefly for its first attempt."""
        try:
            _threads.start("distkv-start", self._run)
        except RuntimeError:  # no thread can start during interpreter shutdown
            self._ended = True
            return
        atexit.register(self._stop)
        # A server may fork next, which should not coincide with the core's process-wide set-up. With monkey patching,
        # the thread also runs only while this one waits.
        wait_while(lambda: self._running() and self._error is None, _SETUP_SECONDS)

    def wait(self) -> None:
        """Waits for the end of the current or next attempt, and raises its error. The start outlasts this wait."""
        earlier = self._error
        wait_while(lambda: self._running() and self._error is earlier, _CALL_SECONDS)
        if not self._running():
            return
        if self._error is None or self._error is earlier:
            raise distkv.UnavailableError("the cluster member is still starting; its log says what it waits for")
        raise copy.copy(self._error)  # each caller needs its own traceback

    def _running(self) -> bool:
        # A child inherits the exit handler, and the thread too if that is a greenlet.
        return not self._ended and self._pid == os.getpid()

    def _run(self) -> None:
        log = logging.getLogger("distkv.usage")
        try:
            while self._running() and not self._exiting:
                try:
                    self._connect()
                    return
                except distkv.Error as error:
                    if self._running() and not self._exiting and str(error) != str(self._error):
                        # Only the text: error reports collect a traceback's variables, which may hold a token.
                        log.warning("cannot start the cluster member; retrying: %s", str(error))
                    self._error = error
                wait_while(lambda: not self._exiting, _RETRY_SECONDS)
        except Exception as error:  # such as an unknown keyword, which each call will raise too
            log.error("cannot start the cluster member: %s", str(error))
        finally:
            self._ended = True

    def _stop(self) -> None:
        """Runs before the package's exit handler, which closes the node, or cancels an ephemeral one's start."""
        self._exiting = True
        wait_while(self._running, _EXIT_SECONDS)
