"""The result of `get_many` and `put_many`."""

import contextlib
from copy import deepcopy
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

_V = TypeVar("_V")
_T = TypeVar("_T")


class ByKey(dict[bytes, _V]):
    """A dict with bytes keys, in which a str looks up its UTF-8 encoding."""

    __module__ = "distkv"
    __slots__ = ()

    def _stored(self, key: Any) -> Any:
        # A str key that the program has added itself comes first.
        if isinstance(key, str) and not super().__contains__(key):
            with contextlib.suppress(UnicodeEncodeError):
                if super().__contains__(encoded := key.encode()):
                    return encoded
        return key

    if TYPE_CHECKING:

        def __getitem__(self, key: bytes | str, /) -> _V: ...

    def __missing__(self, key: bytes | str) -> _V:
        if (stored := self._stored(key)) is key:
            raise KeyError(key)
        return self[stored]

    def __contains__(self, key: object, /) -> bool:
        return super().__contains__(self._stored(key))

    def __delitem__(self, key: bytes | str, /) -> None:
        super().__delitem__(self._stored(key))

    @overload
    def get(self, key: bytes | str, default: None = None, /) -> _V | None: ...
    @overload
    def get(self, key: bytes | str, default: _V, /) -> _V: ...
    @overload
    def get(self, key: bytes | str, default: _T, /) -> _V | _T: ...
    def get(self, key: bytes | str, default: Any = None, /) -> Any:
        """Returns the key's value, or `default` if the dict does not have the key."""
        return super().get(self._stored(key), default)

    @overload
    def pop(self, key: bytes | str, /) -> _V: ...
    @overload
    def pop(self, key: bytes | str, default: _V, /) -> _V: ...
    @overload
    def pop(self, key: bytes | str, default: _T, /) -> _V | _T: ...
    def pop(self, key: bytes | str, /, *default: Any) -> Any:
        """Removes the key and returns its value, as `dict.pop` does."""
        return super().pop(self._stored(key), *default)

    def setdefault(self, key: bytes | str, default: Any = None, /) -> Any:
        """Returns the key's value, after adding `default` if the dict does not have the key."""
        return super().setdefault(self._stored(key), default)

    def copy(self) -> Self:
        """Returns a shallow copy with the same lookups."""
        return type(self)(self)

    __copy__ = copy

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return type(self)(deepcopy(dict(self), memo))

    def __reduce__(self) -> tuple[Any, ...]:
        # The reader of a pickle may not have distkv.
        return dict, (dict(self),)
