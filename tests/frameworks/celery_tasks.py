"""The Celery application of test_celery.py. Tasks record their runs in files, which an outage does not affect."""

import json
import os
import signal
import time
from pathlib import Path
from typing import Any

import distkv.contrib.celery  # noqa: F401 (registers the scheme)
from celery import Celery, signals

app = Celery(broker=os.environ["LOCATION"], backend=os.environ["LOCATION"])
app.conf.update(json.loads(os.environ["SETTINGS"]))


def record(name: str) -> int:
    """Returns the number of this run."""
    with open(name, "a") as runs:
        runs.write(".")
        return runs.tell()


def add(*numbers: int) -> int:
    return sum(numbers)


def total(numbers: list[int]) -> int:
    record("total")
    return sum(numbers)


def fail_twice(task: Any) -> int:
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return int(task.request.retries)


def now() -> float:
    return time.time()


def text(length: int) -> str:
    return "x" * length


def hold(name: str) -> int:
    """Runs until the file `go` exists."""
    run = record(name)
    while not Path("go").exists():
        time.sleep(0.02)
    return run


def die_once(name: str) -> int:
    if (run := record(name)) == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return run


def report_twice(task: Any) -> int:
    task.backend.mark_as_done(task.request.id, 10, task.request, store_result=False)
    die_once("reports-twice")
    return 10


for function in (record, add, total, now, text):
    app.task(name=function.__name__)(function)
for late in (hold, die_once):
    app.task(name=late.__name__, acks_late=True, reject_on_worker_lost=True)(late)
app.task(name="report_twice", bind=True, acks_late=True, reject_on_worker_lost=True)(report_twice)
app.task(name="fail_twice", bind=True)(fail_twice)
signals.heartbeat_sent.connect(lambda **_: record("heartbeats"), weak=False)
signals.worker_ready.connect(lambda **_: record(f"ready-{os.getpid()}"), weak=False)
