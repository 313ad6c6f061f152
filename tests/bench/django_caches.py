"""Compares Django's cache on distkv (a directory), on SQLite (WAL, synchronous=FULL) and on Redis (appendfsync always).

Worker processes make one call at a time. The backends take short turns, so that the machine's drift affects all alike.
"""

import argparse
import multiprocessing
import os
import random
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path

import django
import redis
from django.conf import settings
from django.core.cache import caches
from django.core.management import call_command
from redis_server import redis_server
from targets import Rates, report_target, save_rates

BACKENDS = ("distkv", "sqlite", "redis")
TITLES = ("distkv", "SQLite", "Valkey")
KEYS = 10_000
TURN_SECONDS = 0.5
# The host's local gets dominate the sum.
SUMMARIES: dict[str, Callable[[list[float]], float]] = {"all workers": sum, "median worker": statistics.median}


def configure(directory: str, port: int) -> None:
    options = {"init_command": "PRAGMA synchronous=FULL", "transaction_mode": "IMMEDIATE", "timeout": 30}
    builtin = "django.core.cache.backends"
    backends = {
        "distkv": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": f"{directory}/distkv"},
        "sqlite": {"BACKEND": f"{builtin}.db.DatabaseCache", "LOCATION": "cache", "OPTIONS": {"MAX_ENTRIES": 2 * KEYS}},
        "redis": {"BACKEND": f"{builtin}.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}"},
    }
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{directory}/sqlite.db", "OPTIONS": options}
    settings.configure(CACHES=backends, DATABASES={"default": database})
    django.setup()


def fill() -> None:
    call_command("createcachetable")
    for backend in BACKENDS:
        caches[backend].set_many({f"key{n}": os.urandom(256) for n in range(KEYS)}, 3600)


def turn(backend: str, load: str, start: float) -> int:
    """The calls that one worker makes in a turn."""
    cache, value, count = caches[backend], os.urandom(256), 0
    time.sleep(max(0, start - time.monotonic()))
    while time.monotonic() < start + TURN_SECONDS:
        key = f"key{random.randrange(KEYS)}"
        if load == "set":
            cache.set(key, value, 3600)
        elif cache.get(key) is None:
            raise LookupError(f"{backend} has lost {key}")
        count += 1
    return count


def main() -> None:
    """Prints the median rates. Fails only on a wrong result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=4)
    parser.add_argument("--turns", type=int, default=11, help="turns of each backend and load, after two for warm-up")
    parser.add_argument("--json", type=Path, help="file to write the rates to")
    args = parser.parse_args()
    rows: Rates = {}
    print(f"SQLite {sqlite3.sqlite_version}, Django {django.__version__}, redis-py {redis.__version__}")
    with (
        tempfile.TemporaryDirectory() as directory,
        redis_server(directory) as port,
        ProcessPoolExecutor(args.workers, multiprocessing.get_context("fork"), configure, (directory, port)) as pool,
    ):

        def rates(backend: str, load: str) -> list[float]:
            start = time.monotonic() + 0.05
            turns = [pool.submit(turn, backend, load, start) for _ in range(args.workers)]
            return [one.result(60) / TURN_SECONDS for one in turns]

        with closing(sqlite3.connect(Path(directory, "sqlite.db"))) as database:
            database.execute("PRAGMA journal_mode=WAL")
        pool.submit(fill).result(600)
        for load in ("set", "get"):
            rounds = [[rates(backend, load) for backend in BACKENDS] for _ in range(2 + args.turns)][2:]
            for workers, combine in SUMMARIES.items():
                medians = [statistics.median(map(combine, turns)) for turns in zip(*rounds, strict=True)]
                for backend, median in zip(BACKENDS, medians, strict=True):
                    ratio = medians[0] / median
                    print(f"{load} {workers:13} {backend:6} {median:8,.0f}/s  distkv is {ratio:.2f} times as fast")
                report_target(f"{load}, {workers}: distkv is the fastest", met=medians[0] >= max(medians))
                rows[f"Django `cache.{load}`, {workers}"] = dict(zip(TITLES, medians, strict=True))
    save_rates(args.json, rows)


if __name__ == "__main__":
    main()
