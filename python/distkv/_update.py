"""Interprets the arguments of `update`, for the blocking and the asyncio client."""

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Any

from ._native import timeout_seconds, to_bytes
from ._types import Duration

# Well below the limits of `put_many`, which leaves room for one more value of the largest size.
_BATCH_KEYS = 1000
_BATCH_BYTES = 4 << 20

# Refused as keywords, since a caller who passes one expects the option and not a key of that name.
_PUT_OPTIONS = frozenset({"ttl", "lease", "fence", "if_revision", "if_absent"})

MISSING: Any = object()


def is_read_modify_write(key: object, change: object, keywords: Mapping[str, object]) -> bool:
    """Whether the call is `update(key, change)` rather than the mapping's `update(other, **keywords)`."""
    if change is MISSING:
        if isinstance(key, str | bytes | bytearray | memoryview):
            raise TypeError("update() of one key is missing the argument 'change'")
        return False
    if key is MISSING:
        raise TypeError("update() with 'change' is missing the argument 'key'")
    for name in keywords:
        if name not in ("ttl", "keep_ttl"):
            raise TypeError(f"update() got an unexpected keyword argument {name!r}")
    return True


def batches(
    other: Any, keywords: Mapping[str, object], timeout: Duration | None
) -> Iterator[list[tuple[bytes, bytes]]]:
    """Splits what `dict.update` accepts into arguments for `put_many`. Checks the keywords before the first."""
    if timeout is not None and other is MISSING and not keywords:
        raise TypeError(f"update() has nothing to write: 'timeout' is an option; {_as_key('timeout')}")
    timeout_seconds(timeout)
    named = [_keyword_pair(name, value) for name, value in keywords.items()]
    batch: list[tuple[bytes, bytes]] = []
    size = 0
    for given_key, given_value in chain(_pairs(other), named):
        key, value = to_bytes("key", given_key), to_bytes("value", given_value)
        batch.append((key, value))
        size += len(key) + len(value)
        if len(batch) == _BATCH_KEYS or size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _keyword_pair(name: str, value: object) -> tuple[str, bytes]:
    if name in _PUT_OPTIONS or (name == "keep_ttl" and isinstance(value, bool)):
        raise TypeError(f"update() does not take {name!r}, which is an option of put(); {_as_key(name)}")
    return name, to_bytes(f"keyword {name!r}: value", value)


def _as_key(name: str) -> str:
    return f"to write a key of that name, use update({{{name!r}: value}})"


def _pairs(other: Any) -> Iterator[Any]:
    if other is MISSING:
        return iter(())
    if isinstance(other, Mapping):
        return iter(other.items())
    if hasattr(other, "keys"):
        keys = other.keys()
        return ((key, other[key]) for key in keys)
    try:
        return map(_pair, iter(other))
    except TypeError:
        raise TypeError(f"other must be a mapping or an iterable of pairs, not `{type(other).__name__}`") from None


def _pair(item: Any) -> Any:
    # A key of two characters would unpack as a pair.
    if not isinstance(item, str | bytes):
        try:
            return iter(item)
        except TypeError:
            pass
    raise TypeError(f"an item of other must be a pair of a key and a value, not `{type(item).__name__}`")
