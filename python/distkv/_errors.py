"""The exceptions: one class for each kind of error that distkv knows.

What the kinds are, and what each means for a retry, is decided by the table in the library; the loop
at the end gives every class its row, and fails if one of the two lacks what the other has.
"""

import builtins
from typing import Any

from . import _native


class Error(Exception):
    """The base class of all distkv errors."""

    code: int = 0
    """The kind's number, the same in every language."""
    kind: str = ""
    """The kind's name, the same in every language."""
    reason: str | None = None
    """The name of the cause, such as `"SizeQuota"`, where a kind has several that need different handling."""
    retryable: bool = False
    """Whether the same call may succeed if made again."""
    maybe_applied: bool = False
    """Whether a write may have been applied although the call failed."""
    answers: dict[bytes, Any] | list[Any] | None = None
    """The result of each key of `get_many` and `put_many`, or of each change of `batch`, where only some
    failed: what the call would have returned, with an exception in place of what failed. None if the call
    was refused as a whole, with nothing read or changed, and for other calls."""

    def __init__(self, message: str = "") -> None:
        super().__init__(message)
        self.message = message


class InvalidArgumentError(Error, ValueError):
    """An argument is invalid; the message names it."""


class NotFoundError(Error):
    """An administrative object, a lease or a watch's history does not exist. A missing key is no error."""


class ConflictError(Error):
    """A condition did not hold, a fencing lock was lost, or the wait for a lock timed out."""

    revision: int | None = None
    """The current revision of the key."""
    check: int | None = None
    """The index of the check that failed a `commit`."""


class TooLargeError(Error, ValueError):
    """A size or count exceeds its limit; the message gives both."""


class UnavailableError(Error):
    """No quorum or no leader in time. Nothing was applied."""


class TimeoutError(Error, builtins.TimeoutError):
    """The call timed out. A write may or may not have been applied."""


class OverloadedError(Error):
    """A queue or table is full; retry later."""


class StorageFullError(Error):
    """The disk is full. The error clears when space is freed."""


class CorruptionError(Error):
    """Stored data is corrupt."""


class UnauthenticatedError(Error):
    """The caller is not authenticated."""


class PermissionDeniedError(Error):
    """The caller lacks permission for the operation."""


class ClosedError(Error):
    """The node or client was closed."""


class ForkedError(Error):
    """A forked child used something that works only in its parent, such as a node, lock, lease or watch."""


class WouldDeadlockError(Error):
    """A blocking call was made inside a callback."""


class WrongClusterError(Error):
    """The peer belongs to another cluster."""


class CancelledError(Error):
    """The call was cancelled, for instance because its node or client was closed."""


class UnsupportedError(Error):
    """The peer's version or the cluster's feature level does not support the operation."""


class InternalError(Error):
    """A bug in distkv."""


class SessionExpiredError(Error):
    """A retry arrived too late to be deduplicated."""


def _by_code() -> dict[int, type[Error]]:
    classes = {cls.__name__: cls for cls in Error.__subclasses__()}
    by_code = {}
    for code, kind, retryable, maybe_applied in _native.KINDS:
        cls = classes.pop(f"{kind}Error")
        cls.code, cls.kind = code, kind
        cls.retryable, cls.maybe_applied = retryable, maybe_applied
        cls.__module__ = "distkv"  # where users import it from, and what tracebacks show
        by_code[code] = cls
    if classes:
        raise ImportError(f"distkv has no such kinds of error: {', '.join(classes)}")
    Error.__module__ = "distkv"
    return by_code


CLASSES = _by_code()
