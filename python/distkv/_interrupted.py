"""Recognizes an interrupted transaction function, which must not be retried."""

import inspect
import itertools
import signal
import sys
import traceback
from types import FrameType

_GREENLET_PACKAGES = ("greenlet", "gevent", "eventlet")


def interrupted(error: BaseException, outer: BaseException | None) -> bool:
    """Whether the error comes from a signal or a cancellation, or was raised by the function while handling one.

    outer: the exception that the caller of `transact` was already handling, which does not count.
    """
    # Not as a context: there it may belong to an `asyncio.timeout` inside the function.
    if isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ())):
        return True
    pending: list[BaseException | None] = [error]
    seen = {id(outer)}
    while pending:
        link = pending.pop()
        if link is None or id(link) in seen:
            continue
        if _is_external(link):
            return True
        seen.add(id(link))
        pending.append(link.__context__)
        if isinstance(link, BaseExceptionGroup):
            pending.extend(link.exceptions)
    return False


def _is_external(error: BaseException) -> bool:
    """Tells the `sys.exit` of a SIGTERM handler, which a retry would lose, from that of the function."""
    if isinstance(error, KeyboardInterrupt | GeneratorExit):
        return True
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if any(map(_has_signal_arguments, frames)):
        return True
    if isinstance(error, Exception):
        return False
    # A handler may have deleted its arguments.
    handlers = [getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()]
    if any(frame.f_code in handlers for frame in frames):
        return True
    # An exception that is thrown into a greenlet is raised where that switched to the hub.
    modules = [type(error).__module__, *(str(frame.f_globals.get("__name__")) for frame in frames)]
    return any(module.partition(".")[0] in _GREENLET_PACKAGES for module in modules)


def _has_signal_arguments(frame: FrameType) -> bool:
    """Whether the arguments include a number and the calling frame, as those of a signal handler do."""
    names, rest, _, values = inspect.getargvalues(frame)
    arguments = [values.get(name) for name in names[: frame.f_code.co_argcount]]
    if rest is not None and isinstance(values.get(rest), tuple):
        arguments += values[rest]
    return frame.f_back is not None and any(
        isinstance(number, int) and caller is frame.f_back for number, caller in itertools.pairwise(arguments)
    )
