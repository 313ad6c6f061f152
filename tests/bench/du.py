"""Loads one node with keys under several prefixes, and measures the time and the accuracy of `distkv du`."""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import distkv
from targets import report_target

# By prefix: its share of the keys, and how a value is made.
PREFIXES: dict[str, tuple[float, Callable[[], bytes]]] = {
    "events/": (0.6, lambda: os.urandom(100)),
    "logs/": (0.0999, lambda: os.urandom(64) * 16),
    "settings/": (0.0001, lambda: b"on"),
    "users/": (0.3, lambda: os.urandom(20)),
}
BATCH = 5000
TARGET_SECONDS = 10


def fill(db: distkv.Client, prefix: str, count: int) -> int:
    """Returns the bytes of the keys and values."""
    total, value = 0, PREFIXES[prefix][1]
    for start in range(0, count, BATCH):
        pairs = {f"{prefix}{n:08}/data": value() for n in range(start, min(count, start + BATCH))}
        db.put_many(pairs)
        total += sum(len(key) + len(value) for key, value in pairs.items())
    return total


def main() -> None:
    """Prints the times and the accuracy."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=10_000_000)
    keys, program = parser.parse_args().keys, [sys.executable, "-m", "distkv"]
    with tempfile.TemporaryDirectory() as directory, distkv.Node(directory) as node, node.client() as db:
        counts = {prefix: round(share * keys) for prefix, (share, _) in PREFIXES.items()}
        sizes = {prefix: fill(db, prefix, count) for prefix, count in counts.items()}
        slowest = 0.0
        for prefix in ("", "users/"):
            times = []
            for _ in range(3):
                began = time.monotonic()
                command = [*program, "du", prefix, "--allow-all", "--json", "--timeout=60"]
                command.append(f"--endpoints={node.address}")
                report = json.loads(subprocess.check_output(command))
                times.append(time.monotonic() - began)
            slowest = max(slowest, *times)
            print(f"du {prefix!r}: median {statistics.median(times):.2f} s, slowest {max(times):.2f} s")
            found = {prefix: report["total"]} if prefix else {row["prefix"]: row for row in report["prefixes"]}
            for name in [prefix] if prefix else PREFIXES:
                row = found.get(name, {"keys": 0, "bytes": 0})
                of_keys, of_bytes = row["keys"] / counts[name], row["bytes"] / sizes[name]
                print(f"  {name:10} reported / actual: keys {of_keys:.3f}, bytes {of_bytes:.3f}")
    report_target(f"slowest run: {slowest:.2f} s, at most {TARGET_SECONDS}", met=slowest <= TARGET_SECONDS)


if __name__ == "__main__":
    main()
