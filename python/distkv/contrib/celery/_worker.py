"""What differs in a worker's main process. Only a worker makes the slow imports."""

import os
from typing import Any

from celery import current_task
from celery.app.defaults import DEFAULTS
from celery.backends.base import Backend

from distkv import _sigterm

from . import _secrets

_main_processes: set[int] = set()


def prepare(sender: Any, **_: object) -> None:
    """Receives the signal `worker_init`."""
    from celery.worker.consumer import Mingle

    _secrets.redact_stats()
    _main_processes.add(os.getpid())
    _sigterm.follow_celery()  # distkv may have been imported before Celery
    # A new worker asks the others which tasks are revoked.
    Mingle.compatible_transports.add("distkv")
    # Celery fails a task whose retry or successor cannot be sent, so that lasts as long as storing a result does.
    conf, name = sender.app.conf, "task_publish_retry_policy"
    if str(conf.broker_write_url).startswith("distkv://") and conf[name] == DEFAULTS[name]:
        conf[name] = dict(Backend.retry_policy)


def is_worker() -> bool:
    """Whether this process is a worker, or one of its pool."""
    return bool(_main_processes)


def is_caller() -> bool:
    """Whether the worker itself makes this call, and not one of its tasks."""
    return os.getpid() in _main_processes and not current_task


def is_stopping() -> bool:
    """Whether the caller is a worker that has been told to stop."""
    if not is_caller():
        return False
    from celery.worker import state

    return any(code is not None and code is not False for code in (state.should_stop, state.should_terminate))
