"""The Celery application. A write is acknowledged when its task is in the queue, and any worker then stores it."""

import functools
import os

import distkv
import distkv.contrib.celery
from celery import Celery, signals
from rollout_work import work

OWN_QUEUE = os.environ["POD_IP"]
app = Celery(broker=os.environ["STORE_URL"])
app.conf.task_queues = {"celery": {}, OWN_QUEUE: {"exchange": OWN_QUEUE, "routing_key": OWN_QUEUE}}


@functools.cache
def database() -> distkv.Client:
    return distkv.connect(os.environ["STORE_URL"])


def store(key: str) -> None:
    database().put(key, key)


def produce() -> None:
    work(lambda key: app.send_task("store", [key]), pause=3)


app.task(name="store", acks_late=True, autoretry_for=[distkv.Error], max_retries=None, default_retry_delay=1)(store)
app.task(name="produce")(produce)
signals.worker_ready.connect(lambda **_: app.send_task("produce", queue=OWN_QUEUE), weak=False)
