"""The script operation `work`."""

import asyncio
import logging
import threading
from typing import Any

import distkv
from distkv import aio
from verbs import Face

# The scripts make jobs fail on purpose.
logging.getLogger("distkv.queue").addHandler(logging.NullHandler())


async def work(face: Face, client: Any, queues: list[str], runs: int, **options: Any) -> list[str]:
    """Runs a worker until its handler has started `runs` times, and returns the sorted records of those runs."""
    records: list[str] = []
    stop = threading.Event()

    def begin(job: distkv.Job | aio.Job) -> None:
        records.append(f"{job.queue.decode()} {job.value.decode()} {job.attempts}")
        if len(records) >= runs:
            stop.set()
        if job.value == b"fail" or (job.value == b"flaky" and job.attempts == 1):
            raise RuntimeError("boom")

    def handle(job: distkv.Job) -> None:
        begin(job)
        if job.value == b"ack":
            client.transact(lambda tx: tx.ack(job))
        elif job.value == b"hang":
            job.wait_lost()

    async def handle_async(job: aio.Job) -> None:
        async def ack(tx: aio.Transaction) -> None:
            tx.ack(job)

        begin(job)
        if job.value == b"ack":
            await client.transact(ack)
        elif job.value == b"hang":
            await asyncio.Future()

    handler = handle_async if isinstance(client, aio.Client) else handle
    await face.do(client.work, dict.fromkeys(queues, handler), stop=stop, **options)
    return sorted(records)
