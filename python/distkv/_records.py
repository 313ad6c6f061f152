"""Builds the status dataclasses from the JSON form of the core's records, using their annotations."""

import dataclasses
import json
from collections.abc import Callable
from operator import itemgetter
from typing import Any, get_args, get_origin

from . import _reports

# Fields whose name or unit differs from the JSON form.
_READERS: dict[str, Callable[[Any], Any]] = {
    "from_node": itemgetter("from"),
    "to_node": itemgetter("to"),
    "dead_node_timeout": lambda record: record["dead_node_timeout_ms"] / 1000,
    "oldest_age": lambda record: record["oldest_age_ms"] / 1000,
}


def decode(class_name: str, text: str) -> Any:
    """Builds the named dataclass, or a list of them. Keys that it does not declare are ignored."""
    record, value = getattr(_reports, class_name), json.loads(text)
    return [_build(record, item) for item in value] if isinstance(value, list) else _build(record, value)


def _build(annotation: Any, value: Any) -> Any:
    if annotation is bytes:
        return bytes(value)
    if get_origin(annotation) is tuple:
        return tuple(_build(get_args(annotation)[0], item) for item in value)
    if not isinstance(value, dict):
        return value
    fields = {}
    for field in dataclasses.fields(annotation):
        read = _READERS.get(field.name, itemgetter(field.name))
        fields[field.name] = _build(field.type, read(value))
    return annotation(**fields)
