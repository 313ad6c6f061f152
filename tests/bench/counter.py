"""Runs transactions that all increment one counter and write another key, from many threads against three nodes."""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import distkv


def place(tx: distkv.Transaction) -> None:
    """Stores an order under the next number."""
    tx.put(f"orders/{tx.increment('last-order')}", "placed")


def call(address: str, until: float) -> list[float | None]:
    """Returns the latency of each transaction, or None if it failed."""
    results: list[float | None] = []
    with distkv.connect(address) as db:
        while (began := time.monotonic()) < until:
            try:
                db.transact(place)
                results.append(time.monotonic() - began)
            except distkv.Error:
                results.append(None)
    return results


def main() -> int:
    """Fails if a transaction does."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--callers", type=int, default=64)
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        address = stack.enter_context(distkv.Node(f"{directory}/0")).address
        for number in (1, 2):
            stack.enter_context(distkv.Node(f"{directory}/{number}", join=[address]))
        until_balanced = [sys.executable, "-m", "distkv", "status", "--watch", f"--endpoints={address}"]
        subprocess.run(until_balanced, check=True, capture_output=True, timeout=120)
        began, pool = time.monotonic(), stack.enter_context(ThreadPoolExecutor(options.callers))
        callers = [pool.submit(call, address, began + options.seconds) for _ in range(options.callers)]
        results = [result for caller in callers for result in caller.result()]
        times = [result for result in results if result is not None]
        rate, failed = len(times) / (time.monotonic() - began), len(results) - len(times)
    print(f"{rate:.0f} commits/s, median {statistics.median(times):.2f} s, slowest {max(times):.2f} s")
    print(f"{failed} of {len(results)} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
