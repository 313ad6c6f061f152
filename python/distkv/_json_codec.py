"""Converts the values of a `JsonMap` to and from what is stored."""

import json
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from ._errors import InvalidArgumentError
from ._native import to_bytes

_T = TypeVar("_T")


def unchanged(value: _T) -> _T:
    """The default of `encode` and `decode`."""
    return value


class JsonCodec(Generic[_T]):
    """The prefix and the conversions of a map."""

    def __init__(self, prefix: str | bytes, decode: Callable[[Any], _T], encode: Callable[[_T], object]) -> None:
        if prefix in ("", b""):
            message = "the prefix of a JsonMap is empty, so it would cover all keys; give one"
            raise InvalidArgumentError(message)
        self.prefix = to_bytes("prefix", prefix)
        self.decode = decode
        self.encode = encode

    def name(self, key: str) -> bytes:
        """The stored key."""
        return self.prefix + to_bytes("key", key)

    def dumps(self, value: _T) -> str:
        """The stored value."""
        return json.dumps(self.encode(value), ensure_ascii=False, allow_nan=False, separators=(",", ":"))

    def loads(self, key: str, stored: bytes) -> _T:
        """The inverse of `dumps`. `key` is for errors."""
        try:
            parsed = json.loads(stored)
        except ValueError as error:
            message = f"the value of {self.name(key)!r} is not JSON; read it with Map"
            raise ValueError(message) from error
        try:
            return self.decode(parsed)
        except KeyError as error:
            # `get` would take it for an absent key.
            message = f"the value of {self.name(key)!r} lacks the field {error}"
            raise ValueError(message) from error

    def changed(self, key: str, stored: bytes | None, change: Callable[[_T], _T]) -> _T:
        """The new value of `modify`."""
        if stored is None:
            raise KeyError(key)
        if (changed := change(self.loads(key, stored))) is None:
            message = "change returned None; it must return the new value, also after changing it in place"
            raise TypeError(message)
        return changed
