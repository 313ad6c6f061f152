"""Compares synced puts from one Python thread into a lone node with inserts into SQLite (WAL, synchronous=FULL).

The two take short turns on the same disk, so that changes in its speed affect both alike.
"""

import argparse
import os
import random
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import distkv
from targets import report_target, save_rates

TURN_SECONDS = 0.25
TARGET = 0.8


def rate(put: Callable[[bytes, bytes], object]) -> float:
    """Puts per second during one turn."""
    value, count, begun = os.urandom(256), 0, time.perf_counter()
    while (elapsed := time.perf_counter() - begun) < TURN_SECONDS:
        put(b"key-%08d" % random.randrange(100_000), value)
        count += 1
    return count / elapsed


def main() -> None:
    """Prints both rates and their ratio."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=40, help="turns of each system")
    parser.add_argument("--json", type=Path, help="file to write the rates to")
    args = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as directory,
        distkv.open(Path(directory, "distkv")) as store,
        closing(sqlite3.connect(Path(directory, "sqlite.db"), isolation_level=None)) as database,
    ):
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        database.execute("CREATE TABLE kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID")

        def insert(key: bytes, value: bytes) -> None:
            database.execute("INSERT OR REPLACE INTO kv VALUES (?, ?)", (key, value))

        rates = [(rate(store.put), rate(insert)) for _ in range(args.turns)]
    ours, theirs = (statistics.mean(each) for each in zip(*rates, strict=True))
    ratio = ours / theirs
    print(f"distkv {ours:.0f}/s, SQLite {sqlite3.sqlite_version} {theirs:.0f}/s")
    report_target(f"ratio {ratio:.2f}, at least {TARGET}", met=ratio >= TARGET)
    save_rates(args.json, {"Puts from one thread": {"distkv": ours, "SQLite": theirs}})


if __name__ == "__main__":
    main()
