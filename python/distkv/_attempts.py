"""Decides whether a job's attempt counts: a failure uses it up, and a process that is told to stop does not."""

import itertools
import signal
import sys
import threading
import traceback
from contextvars import ContextVar
from weakref import WeakKeyDictionary

from ._native import Client, Job

STOPS = (SystemExit, KeyboardInterrupt)
# More than the store keeps.
_ERROR_CHARACTERS = 2000

# The jobs from `claim`, with their clients.
claimed: WeakKeyDictionary[Job, Client] = WeakKeyDictionary()
worker_started = threading.Event()

_consumer: ContextVar[tuple[int, int]] = ContextVar("distkv.consumer", default=(0, 0))
_consumers = itertools.count(1)


def consumer_id(owner: int) -> int:
    """Identifies the calling thread or task. Its own id, `owner`, is reused after it has ended."""
    if _consumer.get()[0] != owner:
        _consumer.set((owner, next(_consumers)))
    return _consumer.get()[1]


def describe(error: object) -> str:
    """An exception as "Type: message"."""
    try:
        message = str(error)[:_ERROR_CHARACTERS].encode(errors="backslashreplace").decode()
    except Exception:
        message = ""
    return f"{type(error).__name__}: {message}" if message else type(error).__name__


def is_stop(error: object) -> bool:
    """Whether an exception means that the process was told to stop."""
    if isinstance(error, BaseExceptionGroup):
        return error.subgroup(STOPS) is not None
    cancellation: type[BaseException] | tuple[()] = getattr(sys.modules.get("asyncio"), "CancelledError", ())
    if not isinstance(error, cancellation):
        return isinstance(error, STOPS)
    # `asyncio.run` cancels its tasks while it handles SystemExit.
    cause: BaseException | None = error
    while isinstance(cause, cancellation):
        cause = cause.__context__
    # It turns Ctrl-C into a cancellation too, which only its signal handler records.
    runner = getattr(getattr(signal.getsignal(signal.SIGINT), "func", None), "__self__", None)
    return isinstance(cause, STOPS) or bool(getattr(runner, "_interrupt_count", 0))


def is_from_signal(error: BaseException) -> bool:
    """Whether a signal handler has raised it. Such a function has the interrupted frame among its arguments."""
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    return any(
        argument is caller
        for caller, called in itertools.pairwise(frames)
        for value in called.f_locals.values()
        for argument in (value if type(value) is tuple else (value,))
    )


def failure(error: object) -> str | None:
    """The error to record for a block that this exception ends. None if its job is to be released."""
    return None if is_stop(error) else describe(error)


def failure_at_exit() -> str | None:
    """The same for a job that is held at exit. A program that has crashed may have done so because of that job."""
    uncaught = None if hasattr(sys, "ps1") else getattr(sys, "last_value", None)
    if uncaught is not None:
        return failure(uncaught)
    # Here SystemExit looks like the end of a script that has given up on its job. Only a service is taken as stopped.
    is_service = callable(signal.getsignal(signal.SIGTERM)) or worker_started.is_set()
    return None if is_service else "the program exited without ending the job"


def program_has_ended() -> bool:
    """For a caller with no Python frame: False if only a thread, a greenlet or an embedding program's call has."""
    greenlet = sys.modules.get("greenlet")
    in_greenlet = greenlet is not None and greenlet.getcurrent().parent is not None
    return bool(sys.orig_argv) and not in_greenlet and threading.get_ident() == threading.main_thread().ident


def leave_client(client: Client, exception: tuple[object, ...]) -> None:
    """Releases a client's jobs if a stop ends its block. Once it is closed, their claims could only expire."""
    if any(map(is_stop, exception)):
        for reference in claimed.keyrefs():
            if (job := reference()) is not None and claimed.get(job) is client:
                job._abandon()
