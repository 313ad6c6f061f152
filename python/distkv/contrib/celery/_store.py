"""The options, key names and error classes that the broker and the result backend share."""

import hashlib
import logging
from collections.abc import Mapping
from typing import Any

import distkv

from .._namespace import Namespace, escape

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
        names = [name for name in options if name in ("cluster_name", "token", "timeout") or name.startswith("tls_")]
        super().__init__(url, "celery", prefix, {name: options[name] for name in names})
        segment = escape(prefix).replace(b":", b"%3A")
        if len(segment) > _PREFIX_BYTES:
            raise ValueError(f"key_prefix must have at most {_PREFIX_BYTES} bytes; choose a shorter one")
        self._queue_prefix = b"celery:%b:" % segment

    def path(self, *segments: str) -> bytes:
        """The key with these segments. An empty last one gives a prefix."""
        return self.prefix + b"/".join(map(escape, segments))

    def queue(self, name: str) -> distkv.Queue:
        """The queue for one of Celery's. A long name is hashed: a worker's control queue contains its host name."""
        segment = escape(name)
        if len(self._queue_prefix + segment) > _QUEUE_NAME_BYTES:
            segment = b"%sha256:" + hashlib.sha256(segment).hexdigest().encode()
        return self.client.queue(self._queue_prefix + segment)

    def purge(self, name: str) -> int:
        """Deletes a queue's jobs, and returns how many were waiting."""
        queue = self.queue(name)
        stats = queue.stats()
        if stats.ready or stats.delayed or stats.claimed:
            self.client.delete_prefix(b"_queues/%b/" % queue.name)
        return stats.ready + stats.delayed
