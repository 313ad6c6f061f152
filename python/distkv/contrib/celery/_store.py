"""The options, key names and error classes that the broker and the result backend share."""

import hashlib
import logging
import re
from collections.abc import Mapping
from typing import Any

import distkv

from .._member import is_member
from .._namespace import HASHED, Namespace, escape

# The errors of an outage.
TRANSIENT = (
    distkv.UnavailableError,
    distkv.TimeoutError,
    distkv.OverloadedError,
    distkv.StorageFullError,
    distkv.SessionExpiredError,
)
RETRY_SECONDS = 0.2

log = logging.getLogger("distkv.celery")

# One of Celery's queues is several, which have these suffixes and are served in this order. The first has the tasks
# that wait for their ETA, and the others the priorities from 0, 3, 6 and 9. No escaped name contains a suffix.
SCHEDULED = b"%eta"
PRIORITIES = (b"", b"%p3", b"%p6", b"%p9")
SUFFIXES = (SCHEDULED, *PRIORITIES)

_CLIENT_OPTIONS = ("cluster_name", "secret", "secret_file", "token", "timeout")
_QUEUE_NAME_BYTES = 200
_PREFIX_BYTES = 100


def shown(url: str, include_password: bool) -> str:
    """The URL for banners and logs. Its settings may hold a token."""
    return url if include_password else url.partition("?")[0]


class Store(Namespace):
    """The keys under `celery/PREFIX/`, and the queues named `celery:PREFIX:NAME`."""

    def __init__(self, url: str, options: Mapping[str, Any]) -> None:
        # Applications that Redis's option kept apart must stay apart.
        prefix = options.get("key_prefix", options.get("global_keyprefix") or "")
        # The other options are kombu's and Celery's.
        names = [name for name in options if name in _CLIENT_OPTIONS or name.startswith("tls_")]
        super().__init__(url, "celery", prefix, {name: options[name] for name in names})
        self.has_timeout = "timeout" in options or re.search("[?&]timeout=", str(url)) is not None
        tls_options = [name for name in names if name.startswith(("secret", "tls_")) and options[name] is not None]
        self.has_tls = bool(tls_options) or re.search(r"[?&](secret_file|tls_\w+)=", str(url)) is not None
        self.is_member = is_member(url)
        segment = escape(prefix).replace(b":", b"%3A")
        if len(segment) > _PREFIX_BYTES:
            raise ValueError(f"key_prefix must have at most {_PREFIX_BYTES} bytes; choose a shorter one")
        self._queue_prefix = b"celery:%b:" % segment

    def path(self, *segments: str) -> bytes:
        """The key with these segments. An empty last one gives a prefix."""
        return self.prefix + b"/".join(map(escape, segments))

    def queue(self, name: str, suffix: bytes = b"") -> distkv.Queue:
        """The queue for one of Celery's. A long name is hashed: a worker's control queue contains its host name."""
        segment = escape(name)
        if len(self._queue_prefix + segment + suffix) > _QUEUE_NAME_BYTES:
            segment = HASHED + hashlib.sha256(segment).hexdigest().encode()
        return self.client.queue(self._queue_prefix + segment + suffix)

    def stats(self, name: str) -> list[distkv.QueueStats]:
        """Those of the queues that make up one of Celery's."""
        return [self.queue(name, suffix).stats() for suffix in SUFFIXES]

    def purge(self, name: str) -> int:
        """Deletes the jobs of one of Celery's queues, and returns how many were waiting."""
        waiting = 0
        for suffix, stats in zip(SUFFIXES, self.stats(name), strict=True):
            if stats.ready or stats.delayed or stats.claimed:
                self.client.delete_prefix(b"_queues/%b/" % self.queue(name, suffix).name)
            waiting += stats.ready + stats.delayed
        return waiting
