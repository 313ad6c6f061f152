"""Plain data for TTLs and locks."""

from typing import Any, NamedTuple

# The default of `fence`. None is refused, because it may come from a failed `try_lock`.
NO_FENCE: Any = ...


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
