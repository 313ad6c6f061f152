"""Keeps tokens and secrets out of Celery's reports, which hide only a URL's password."""

import re
from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any

from celery.app import utils

_MASK = "********"
_CREDENTIAL = re.compile(r"([?&](?:token|secret)=)[^&]*", re.IGNORECASE)


def redacted(value: Any) -> Any:
    """A setting without the tokens and secrets in its locations and options."""
    if isinstance(value, str):
        return _CREDENTIAL.sub(rf"\g<1>{_MASK}", value) if "distkv://" in value.lower() else value
    if isinstance(value, Mapping):
        return {name: _MASK if name in ("secret", "token") else redacted(item) for name, item in value.items()}
    return type(value)(map(redacted, value)) if type(value) in (list, tuple) else value


def redact_reports() -> None:
    """Wraps the functions behind `celery report` and `inspect conf`. Celery has no hook for that."""
    utils.filter_hidden_settings = _redacting(utils.filter_hidden_settings)
    for name in ("sanitize_url", "maybe_sanitize_url"):  # its name depends on the version
        if hasattr(utils, name):
            setattr(utils, name, _sanitizing(getattr(utils, name)))


def redact_stats() -> None:
    """The same for `celery inspect stats`, in a worker."""
    from celery.worker.consumer import Connection

    Connection.info = _redacting(Connection.info)


def _redacting(original: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def report(*args: Any, **kwargs: Any) -> Any:
        return redacted(original(*args, **kwargs))

    return report


def _sanitizing(original: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def sanitize_url(url: Any, *args: Any, **kwargs: Any) -> Any:
        # The original cannot parse a list of addresses.
        return redacted(url) if isinstance(url, str) and "distkv://" in url else original(url, *args, **kwargs)

    return sanitize_url
