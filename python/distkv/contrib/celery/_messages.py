"""Converts between kombu's messages and jobs."""

import time
from datetime import datetime
from typing import Any

from kombu.utils import json

import distkv

from ._store import PRIORITIES, SCHEDULED, Store, log

# Celery counts retries itself, and has no dead-letter list.
_NO_LIMIT = 2**32 - 1
# A task reaches a worker this long before its ETA, because the worker's timer is more precise than a job's delay.
_EARLY_SECONDS = 10.0
# A later ETA waits on in the worker.
_LONGEST_DELAY = 30 * 365 * 86400.0
_INVALID_JOB_DELAY = 3600.0


def put(store: Store, queue: str, message: dict[str, Any]) -> None:
    """Adds a message. A task with a distant ETA waits in the store, not in a worker's memory."""
    delay = _delay(message["headers"])
    suffix = SCHEDULED if delay else PRIORITIES[_priority(message) // 3]
    store.queue(queue, suffix).put(json.dumps(message), delay=delay)  # type: ignore[no-untyped-call]


def _priority(message: dict[str, Any]) -> int:
    """From 0, the highest, to 9, as with Redis."""
    try:
        return min(max(int(message["properties"].get("priority") or 0), 0), 9)
    except (TypeError, ValueError, OverflowError):
        return 0


def _delay(headers: dict[str, Any]) -> float:
    if "task" not in headers or not headers.get("eta"):
        return 0.0
    try:
        eta = datetime.fromisoformat(headers["eta"])
    except (TypeError, ValueError):
        return 0.0  # the worker reports it
    if eta.tzinfo is None:
        return 0.0  # the worker's time zone applies
    return min(max(eta.timestamp() - time.time() - _EARLY_SECONDS, 0.0), _LONGEST_DELAY)


def claim(channel: Any, queue: distkv.Queue, wait: float) -> tuple[distkv.Job, Any] | None:
    """Claims a job, and returns it with its `kombu.Message`. A job that is not a message is postponed."""
    # Unlike `Queue.claim`, this names no consumer: a channel claims while earlier tasks run, which needs no warning.
    while job := queue._client._claim(queue.name, wait, channel.claim_ttl, _NO_LIMIT, False, 0, 0, consumer=None):
        try:
            raw = json.loads(job.value)  # type: ignore[no-untyped-call]
            # The producer's tag is the same in each queue of a fanout, and in each attempt.
            raw["properties"]["delivery_tag"] = f"{job.id}.{job.attempts}"
            raw["properties"]["delivery_info"]["redelivered"] = job.attempts > 1
            return job, channel.Message(raw, channel=channel)
        except Exception as error:  # kombu's decoders raise any type
            text = "job %s in queue %r is not a Celery message (%s); remove it with `distkv queue delete`"
            log.error(text, job.id, queue.name.decode(errors="replace"), type(error).__name__)
            job.retry(_INVALID_JOB_DELAY)
    return None
