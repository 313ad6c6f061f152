"""Measures how much a Python process grows while its embedded node loads keys, takes a backup and drains a queue."""

import argparse
import itertools
import random
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path

import distkv
from targets import report_target

BATCH = 1000
JOBS = 300_000
MIB = 1 << 20


def anonymous_mib() -> float:
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def peak_during(step: Callable[[], object]) -> float:
    """The most anonymous memory of the process, sampled every 20 ms."""
    done, samples = threading.Event(), [anonymous_mib()]

    def sample() -> None:
        while not done.wait(0.02):
            samples.append(anonymous_mib())

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        step()
    finally:
        done.set()
        sampler.join()
    return max(samples)


def load(db: distkv.Client, mib: int) -> None:
    for _ in range(mib * MIB // BATCH // 1000):
        db.put_many({f"key/{random.getrandbits(64)}": random.randbytes(1000) for _ in range(BATCH)}, timeout=60)


def enqueue(db: distkv.Client) -> None:
    for _ in range(JOBS // BATCH):
        db.queue("mail").put_many([random.randbytes(100) for _ in range(BATCH)], timeout=60)


def drain(db: distkv.Client) -> None:
    stop, handled = threading.Event(), itertools.count(1)

    def handle(_: object) -> None:
        if next(handled) == JOBS:
            stop.set()

    db.queue("mail").work(handle, concurrency=64, stop=stop)


def main() -> None:
    """Prints the growth in each step, and the target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--limit", type=int, default=128, help="memory_limit in MiB")
    limit = parser.parse_args().limit
    before, growth = anonymous_mib(), 0.0
    with tempfile.TemporaryDirectory() as root, distkv.open(f"{root}/data", memory_limit=limit * MIB) as db:
        steps: dict[str, Callable[[], object]] = {
            f"load {3 * limit} MiB": lambda: load(db, 3 * limit),
            "backup": lambda: db.backup(f"{root}/backup"),
            f"enqueue {JOBS:,} jobs": lambda: enqueue(db),
            "drain them": lambda: drain(db),
        }
        for name, step in steps.items():
            grown = peak_during(step) - before
            growth = max(growth, grown)
            print(f"{name}: {grown:.0f} MiB above the {before:.0f} MiB before the open", flush=True)
    report_target(f"growth: {growth / limit:.2f} x memory_limit of {limit} MiB, at most 1.5", met=growth <= 1.5 * limit)


if __name__ == "__main__":
    main()
