"""Measures snapshots and `add` on three nodes, each against a baseline of the same run."""

import argparse
import multiprocessing
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import count
from pathlib import Path

import distkv

CALLERS = 64
WRITERS = 8
ROUNDS = 3
SECONDS = 5
BATCH = 5000
NODE = """
import sys, distkv
with distkv.Node(sys.argv[1], **({"join": sys.argv[3:]} if sys.argv[3:] else {"partitions": int(sys.argv[2])})) as node:
    print(node.address, flush=True)
    sys.stdin.read()
"""


@contextmanager
def cluster(partitions: int) -> Iterator[tuple[str, list[int]]]:
    """Yields the address of a node, and the process ids of all three."""
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        addresses: list[str] = []
        processes = []
        for number in range(3):
            command = [sys.executable, "-c", NODE, f"{directory}/{number}", str(partitions), *addresses[:1]]
            node = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            addresses.append(next(iter(node.stdout or ())).decode().strip())
            processes.append(node.pid)
        until_balanced = [sys.executable, "-m", "distkv", "status", "--watch", f"--endpoints={addresses[0]}"]
        subprocess.run(until_balanced, check=True, capture_output=True, timeout=120)
        yield addresses[0], processes


def rate(callers: int, call: Callable[[int, int], object]) -> float:
    """Calls per second. Each gets the number of its caller and its own."""
    began = time.monotonic()

    def repeat(caller: int) -> int:
        calls = 0
        while time.monotonic() < began + SECONDS:
            call(caller, calls)
            calls += 1
        return calls

    with ThreadPoolExecutor(callers) as pool:
        return sum(pool.map(repeat, range(callers))) / (time.monotonic() - began)


def compare(name: str, target: float, measured: Callable[[], float], baseline: Callable[[], float]) -> None:
    """Alternates both, and prints the medians."""
    runs = [(measured(), baseline()) for _ in range(ROUNDS)]
    ours, theirs = (statistics.median(rates) for rates in zip(*runs, strict=True))
    print(f"{name}: {ours:,.0f}/s against {theirs:,.0f}/s, {ours / theirs:.0%} (target {target:.0%})", flush=True)


def scan_rate(db: distkv.Client, *, is_snapshot: bool) -> float:
    """Keys per second, including the time to take the snapshot."""
    began = time.monotonic()
    with ExitStack() as stack:
        source = stack.enter_context(db.snapshot()) if is_snapshot else db
        return sum(1 for _ in source.scan("row/")) / (time.monotonic() - began)


def write_rate(db: distkv.Client, keys: int) -> float:
    """Overwrites the keys that are scanned."""
    return rate(WRITERS, lambda caller, call: db.put(f"row/{(call * WRITERS + caller) * 7919 % keys:08}", "x" * 100))


def write_rate_beside(db: distkv.Client, keys: int, pool: ProcessPoolExecutor, *, is_snapshot: bool) -> float:
    """The rate of writers in another process, while this one scans again and again."""
    writers = pool.submit(write_rate, db, keys)
    while not writers.done():
        scan_rate(db, is_snapshot=is_snapshot)
    return writers.result()


def write_rate_under_snapshot(db: distkv.Client, keys: int) -> float:
    """The rate of writers while a snapshot is open."""
    with db.snapshot():
        return write_rate(db, keys)


def peak_mib(process: int) -> int:
    """The peak resident memory of a process."""
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process}/status").read_text())[0]) // 1024


def snapshots(db: distkv.Client, keys: int, nodes: list[int]) -> None:
    """Scans keys with values of 100 bytes."""
    for start in range(0, keys, BATCH):
        db.put_many({f"row/{number:08}": "x" * 100 for number in range(start, start + BATCH)}, by_partition=True)
    scan_rate(db, is_snapshot=False)
    processes = [multiprocessing.current_process().pid or 0, *nodes]
    before = list(map(peak_mib, processes))
    compare("scan", 0.8, partial(scan_rate, db, is_snapshot=True), partial(scan_rate, db, is_snapshot=False))
    print(f"peak MiB of the reader and the nodes: {before} before, {list(map(peak_mib, processes))} after")
    compare(
        "writers under a snapshot", 0.8, partial(write_rate_under_snapshot, db, keys), partial(write_rate, db, keys)
    )
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        beside = partial(write_rate_beside, db, keys, pool)
        snapshot, plain = partial(beside, is_snapshot=True), partial(beside, is_snapshot=False)
        compare("writers beside snapshot scans, against plain scans", 0.8, snapshot, plain)


def counters(db: distkv.Client) -> None:
    """Each transaction puts a row and adds to a counter. Exits if the counters do not add up."""
    rows = count()

    def commits(counter_of: Callable[[int], str]) -> float:
        def create(caller: int, tx: distkv.Transaction) -> None:
            tx.put(f"ticket/{next(rows)}", "new")
            tx.add(counter_of(caller))

        return rate(CALLERS, lambda caller, _: db.transact(partial(create, caller)))

    shared, separate = partial(commits, lambda _: "counter/shared"), partial(commits, "counter/{}".format)
    compare(f"{CALLERS} callers on one counter, against separate ones", 0.5, shared, separate)
    if sum(int(value) for _, value in db.scan("counter/")) != db.count("ticket/"):
        sys.exit("the counters differ from the rows")


def main() -> None:
    """Runs both parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--partitions", type=int, default=8)
    options = parser.parse_args()
    with cluster(options.partitions) as (address, nodes), distkv.connect(address, timeout=30) as db:
        counters(db)
        snapshots(db, options.keys, nodes)


if __name__ == "__main__":
    main()
