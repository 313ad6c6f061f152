"""A cache's `max_size`, which is a quota of the store."""

import logging
import time
from collections.abc import Callable, Iterable

import distkv
from distkv import _native

from ._namespace import Namespace

_RETRY_SECONDS = 60.0
_SMALLEST = 1024
# Of a quota's prefixes. A shorter one to keep only exempts more keys.
_PREFIX_BYTES = 256

# Django creates a cache for each thread. By store and size, when this process sets the quota next.
_due: dict[tuple[Namespace, int], float] = {}


def parse_size(max_size: object) -> int | None:
    """The bytes of a `max_size`. ValueError if it is not valid."""
    size = _native.size_bytes(max_size) if isinstance(max_size, str) else max_size
    if max_size is None or (type(size) is int and _SMALLEST <= size < 2**63):
        return size if isinstance(size, int) else None
    raise ValueError(f'max_size must be a number of bytes from {_SMALLEST}, or text such as "256MiB", not {max_size!r}')


def set_quota(store: Namespace, size: int, sessions: Callable[[], Iterable[str] | None]) -> None:
    """Sets the quota once per process. `sessions` gives their keys' prefixes, or None if those are not known yet."""
    if time.monotonic() < _due.get((store, size), 0) or (prefixes := sessions()) is None:
        return
    client, keep = store.client, [store.key_prefix(prefix)[:_PREFIX_BYTES] for prefix in prefixes]
    _due[store, size] = time.monotonic() + _RETRY_SECONDS
    try:
        client._limit_cache(store.prefix, size, keep)
    except distkv.Error as error:
        logging.getLogger("distkv.usage").warning("cannot set the cache's max_size; will retry: %s", str(error))
    else:
        _due[store, size] = float("inf")
