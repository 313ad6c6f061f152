"""Plain data for TTLs and locks, and warnings about their use."""

import sys
import warnings
from typing import Any, NamedTuple

# The default of `fence`. It differs from None, which may come from a failed `try_lock`.
NO_FENCE: Any = ...


def warn(message: str) -> None:
    """Gives a RuntimeWarning for the nearest caller outside this package."""
    frame, level = sys._getframe(), 1
    while frame.f_back is not None and frame.f_globals.get("__package__") == __package__:
        frame, level = frame.f_back, level + 1
    warnings.warn(message, RuntimeWarning, stacklevel=level)


class Ttl(NamedTuple):
    """When a key expires; the result of `Client.ttl`."""

    remaining: float | None
    """Seconds until the key, or its lease, expires. None if it never does."""
    leased: bool
    """Whether the key belongs to a lease."""
    revision: int
    """The key's revision."""


class Fence(NamedTuple):
    """One acquisition of a lock, from `Lock.fence`. It can be pickled, and any client accepts it as `fence=`."""

    key: bytes
    """The key of the lock or election."""
    token: int
    """The holder's token."""
