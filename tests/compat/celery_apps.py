"""Celery applications on the adapter of any version."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from celery import Celery


@contextmanager
def celery_app(package: str, address: str, **options: str) -> Iterator[Celery]:
    """Names the package's classes, because the scheme `distkv://` belongs to the version that was imported last."""
    module, url = f"{package}.contrib.celery", f"distkv://{address}"
    with Celery(broker=url, backend=f"{module}:Backend+{url}", set_as_current=False) as app:
        app.conf.broker_transport = f"{module}:Transport"
        app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"timeout": 60, **options}
        with app.connection() as connection:
            assert all(type(part).__module__.startswith(module) for part in (connection.transport, app.backend))
        # The adapter would keep its client until the process exits.
        with app.backend._store.client:
            yield app


def take_task(app: Celery, queue: str = "celery") -> tuple[str, list[Any]]:
    """Acknowledges the next task, and returns its id and positional arguments."""
    with app.connection() as connection, connection.SimpleQueue(queue) as tasks:
        message = tasks.get(timeout=60)
        message.ack()
        return message.headers["id"], message.payload[0]
