"""Celery applications on the adapter."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import distkv.contrib.celery  # noqa: F401 (registers the scheme)
from celery import Celery


@contextmanager
def celery_app(location: str, **options: str) -> Iterator[Celery]:
    url = f"distkv://{location}"
    with Celery(broker=url, backend=url, set_as_current=False) as app:
        app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"timeout": 60, **options}
        # The adapter would keep its client until the process exits.
        with app.backend._store.client:
            yield app


def take_task(app: Celery, queue: str = "celery") -> tuple[str, list[Any]]:
    """Acknowledges the next task, and returns its id and positional arguments."""
    with app.connection() as connection, connection.SimpleQueue(queue) as tasks:
        message = tasks.get(timeout=60)
        message.ack()
        return message.headers["id"], message.payload[0]
