"""Values of a script, and whether a result is what it says."""

from collections.abc import Callable
from typing import Any

Saved = dict[str, Any]

# The words with a meaning of their own, where an object has nothing but that.
WORDS = {"saved", "save", "above", "count", "some", "directory"}
# What Python calls fields that are named by a word of its own.
NAMES = {"from": "from_node", "to": "to_node"}


class Differs(Exception):
    """Something is not what the script says."""


def word(value: object) -> str | None:
    """The word that an object stands for."""
    return next((name for name in value if name in WORDS), None) if isinstance(value, dict) and len(value) == 1 else None


def resolve(value: Any, saved: Saved, directory: Callable[[str], str]) -> Any:
    """An argument, with what stands for something else put in."""
    match value:
        case {"saved": name} if word(value):
            return recall(saved, name)
        case {"directory": name} if word(value):
            return directory(name)
        case {"hex": digits, **rest} if not rest:
            return bytes.fromhex(digits)
        case {"text": text, "times": times, **rest} if not rest:
            return text * times
        case dict():
            return {name: resolve(inner, saved, directory) for name, inner in value.items()}
        case list():
            return [resolve(inner, saved, directory) for inner in value]
    return value


def recall(saved: Saved, name: str) -> Any:
    """What was saved under a name."""
    if name not in saved:
        raise Differs(f"nothing was saved as `{name}`")
    return saved[name]


def compare(expected: Any, got: Any, saved: Saved) -> None:
    """Raises `Differs` unless a result is what is expected; saves what is to be saved."""
    match word(expected):
        case "save" if got is not None:
            saved[expected["save"]] = got
            return
        case "saved":
            return compare(recall(saved, expected["saved"]), got, saved)
        case "above":
            agrees = isinstance(got, int | float) and got > resolve(expected["above"], saved, str)
        case "count":
            agrees = isinstance(got, list | tuple) and len(got) == expected["count"]
        case "some":
            agrees = isinstance(got, list | tuple) and any(holds(expected["some"], one, saved) for one in got)
        case None if isinstance(expected, list) and isinstance(got, list | tuple) and len(expected) == len(got):
            for one, other in zip(expected, got, strict=True):
                compare(one, other, saved)
            return
        case None if isinstance(expected, dict) and not expected.keys() & {"hex", "text"}:
            for name, inner in expected.items():
                compare(inner, field(got, name), saved)
            return
        case None:
            agrees = same(resolve(expected, saved, str), got)
        case _:
            agrees = False
    if not agrees:
        raise Differs(f"gives {short(got)}, not {short(expected)}")


def holds(expected: Any, got: Any, saved: Saved) -> bool:
    """Whether a result is what is expected."""
    try:
        compare(expected, got, saved)
    except Differs:
        return False
    return True


def field(of: object, name: str) -> Any:
    """A field of a record, by the name that it has in scripts."""
    try:
        if name.endswith("_ms") and not hasattr(of, name):
            return getattr(of, name.removesuffix("_ms")) * 1000
        return getattr(of, NAMES.get(name, name))
    except AttributeError:
        raise Differs(f"gives {short(of)}, which has no `{name}`") from None


def same(expected: object, got: object) -> bool:
    """Whether two values are the same; text and bytes are if their bytes are."""
    if isinstance(expected, str | bytes) and isinstance(got, str | bytes):
        return data(expected) == data(got)
    return type(expected) in (type(got), int, float) and isinstance(expected, bool) == isinstance(got, bool) and expected == got


def data(value: str | bytes) -> bytes:
    """The bytes of a text, or bytes."""
    return value.encode() if isinstance(value, str) else value


def short(value: object) -> str:
    """The beginning of a value, which may be of many megabytes."""
    text = repr(value[:200] if isinstance(value, str | bytes) else value)
    return text if len(text) <= 200 else f"{text[:200]}.."
