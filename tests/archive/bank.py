"""An instance of a service: it moves money between accounts, runs jobs and writes sessions until SIGTERM.

Each acknowledged write is appended to a journal, which outlives the instance's disk.
"""

import json
import os
import random
import signal
import sys
import threading
import time
import uuid
from contextlib import suppress

import distkv

ACCOUNTS = 20
SESSION_SECONDS = 3600


def transfer(db: distkv.Client, key: str) -> None:
    """Moves money, and records that together with a job."""
    source, target = (f"account/{n}" for n in random.sample(range(ACCOUNTS), 2))

    def move(tx: distkv.Transaction) -> None:
        amount = random.randrange(1, 100)
        tx.increment(source, -amount)
        tx.increment(target, amount)
        tx.put(f"transfer/{key}", str(amount))
        tx.enqueue("receipts", key)

    db.transact(move)


def send_receipt(db: distkv.Client) -> str | None:
    """Finishes a job together with its effect."""
    job = db.queue("receipts").claim(0.05, ttl=2, max_attempts=1000, backoff=0)
    if job is None:
        return None
    key = f"receipt/{job.value.decode()}"

    def send(tx: distkv.Transaction) -> None:
        tx.increment(key)
        tx.ack(job)

    db.transact(send)
    return key


def main(directory: str, settings: str, journal_path: str) -> None:
    """Runs until SIGTERM, and for a moment after the drain, like a server that finishes its requests."""
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    journal = os.open(journal_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def acknowledged(key: str | None) -> None:
        if key:
            os.write(journal, f"{time.time()} {key}\n".encode())

    def work(db: distkv.Client) -> None:
        key = uuid.uuid4().hex
        with suppress(distkv.Error):
            transfer(db, key)
            acknowledged(f"transfer/{key}")
            db.put(f"session/{key}", "ada", ttl=SESSION_SECONDS)
            acknowledged(f"session/{key}")
            db.put(f"nonce/{key}", "once", ttl=1)
            acknowledged(send_receipt(db))

    given = {name: value for name, value in json.loads(settings).items() if value is not None}
    with distkv.open(directory, **given) as db:
        while not stopping.wait(0.05):
            work(db)
        work(db)


if __name__ == "__main__":
    main(*sys.argv[1:])
