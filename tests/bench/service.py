"""Runs the README's configuration as six instances of four worker processes, beside etcd and Valkey.

Each worker makes one call at a time, on keys with a Zipf distribution. The systems take turns.
"""

import argparse
import itertools
import multiprocessing
import os
import random
import re
import secrets
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import distkv
import redis
from etcd_cluster import Etcd, etcd_cluster, free_addresses
from redis_server import redis_server
from targets import Rates, report_target, save_rates

INSTANCES, WORKERS = 6, 4
KEYS = [f"flags/{n}".encode() for n in range(1000)]
WEIGHTS = list(itertools.accumulate(1 / (1 + rank) ** 0.99 for rank in range(len(KEYS))))
VALUE = bytes(256)
SYSTEMS = ("distkv", "Valkey", "etcd")
# The share of writes, and the target as a multiple of Valkey's rate.
LOADS = {0: 20, 0.001: None, 0.01: 3}
WARM_UP = 3
# Longer than a lease is kept without reads.
IDLE = 6


class Worker:
    """What runs in a worker process."""

    def __init__(self, directory: str, settings: dict[str, Any], etcd: str, valkey: int) -> None:
        self.db = distkv.open(directory, shared=True, **settings)
        member, server = Etcd(etcd), redis.Redis("127.0.0.1", valkey)
        self.calls: dict[str, tuple[Callable[[bytes], object], Callable[[bytes, bytes], object]]] = {
            "distkv": (partial(self.db.get, consistency="lease"), self.db.put),
            "etcd": (member.get, member.put),
            "Valkey": (server.get, server.set),
        }

    def fill(self) -> None:
        """Writes all keys to all systems."""
        for (_, put), key in itertools.product(self.calls.values(), KEYS):
            put(key, VALUE)

    def is_healthy(self) -> bool:
        """Whether all instances have joined, and no replica is moving."""
        return len(self.db.members()) == INSTANCES and bool(self.db.health()) and not self.db.status().moves

    def run(self, system: str, writes: float, start: float, end: float) -> float:
        """The rate of calls between two times. Those before are a warm-up."""
        (get, put), count = self.calls[system], 0
        keys = random.choices(KEYS, cum_weights=WEIGHTS, k=20_000)
        calls = [(key, random.random() < writes) for key in keys]
        for batch in itertools.cycle(calls[at : at + 10] for at in range(0, len(calls), 10)):
            for key, is_write in batch:
                if is_write:
                    put(key, VALUE)
                elif not get(key):
                    raise LookupError(f"{system} has lost {key!r}")
            if (now := time.monotonic()) >= end:
                break
            count += len(batch) * (now >= start)
        return count / (end - start)

    def hold(self, end: float) -> None:
        """Reads just enough to keep its leases."""
        while time.monotonic() < end:
            self.db.get_many(KEYS[:64], consistency="lease")
            time.sleep(0.5)

    def write_others(self, start: float, end: float) -> float:
        """The rate of puts of keys that nobody reads."""
        time.sleep(max(0, start - time.monotonic()))
        for count in itertools.count():
            if time.monotonic() >= end:
                return count / (end - start)
            self.db.put(f"other/{random.randrange(10_000)}", VALUE)
        raise AssertionError

    def time_write(self) -> float:
        """How long it takes to write the keys that `hold` reads."""
        began = time.monotonic()
        self.db.put_many(dict.fromkeys(KEYS[:64], VALUE))
        return time.monotonic() - began


def serve(pipe: Connection, *arguments: Any) -> None:
    """Answers the calls of `Remote`."""
    worker = Worker(*arguments)
    pipe.send(None)
    while True:
        name, *parameters = pipe.recv()
        pipe.send(getattr(worker, name)(*parameters))


class Remote:
    """A worker process."""

    def __init__(self, stack: ExitStack, *arguments: Any) -> None:
        context = multiprocessing.get_context("spawn")
        self.pipe, theirs = context.Pipe()
        self.process = context.Process(target=serve, args=(theirs, *arguments))
        self.process.start()
        theirs.close()
        stack.callback(self.process.join)
        stack.callback(self.process.kill)


def call(workers: list[Remote], *request: object) -> Callable[[], list[Any]]:
    """Starts a method of `Worker` in each process. The result waits for their answers."""
    for worker in workers:
        worker.pipe.send(request)
    return lambda: [worker.pipe.recv() for worker in workers]


def read_counts(http: list[str]) -> tuple[float, float]:
    """The lease reads of the service without a message, and all of them."""
    fetch = build_opener(ProxyHandler({})).open
    text = "".join(fetch(f"http://{address}/metrics", timeout=60).read().decode() for address in http)

    def total(names: str) -> float:
        return sum(map(float, re.findall(rf"^distkv_(?:{names})_total (\S+)$", text, re.MULTILINE)))

    return total("reads_without_message"), total("cached_reads|local_reads|local_read_fallbacks")


def compare(workers: list[Remote], http: list[str], seconds: float, runs: int) -> Rates:
    """Prints and returns the rates of each load."""
    rows: Rates = {}
    for writes, target in LOADS.items():
        rates: dict[str, list[list[float]]] = {system: [] for system in SYSTEMS}
        shares = []
        for _, system in itertools.product(range(runs), SYSTEMS):
            start = time.monotonic() + (WARM_UP if system == "distkv" else 1)
            results = call(workers, "run", system, writes, start, start + seconds)
            time.sleep(start - time.monotonic())
            before = read_counts(http)
            rates[system].append(results())
            if system == "distkv":
                local, every = (now - then for now, then in zip(read_counts(http), before, strict=True))
                shares.append(local / every)
                # The renewals would take CPU time from the next system.
                time.sleep(IDLE)
        totals = {system: statistics.median(map(sum, rates[system])) for system in SYSTEMS}
        print(f"{writes:.1%} writes: {statistics.median(shares):.1%} of distkv's reads sent no message")
        medians = {system: statistics.median(map(statistics.median, rates[system])) for system in SYSTEMS}
        for system in SYSTEMS:
            print(f"  {system:7} {totals[system]:10,.0f} calls/s, median worker {medians[system]:8,.0f}")
        title = f"{100 * writes:g}% writes" if writes else "Reads only"
        rows |= {f"{title}, all workers": totals, f"{title}, median worker": medians}
        if target:
            ratio = totals["distkv"] / totals["Valkey"]
            report_target(f"{ratio:.1f} x Valkey; target {target}", met=ratio >= target)
    return rows


def measure_writes(workers: list[Remote], seconds: float, runs: int) -> None:
    """Prints what the caches cost writers. One worker of each instance writes, and the other workers hold leases."""
    writers, holders = workers[INSTANCES : 2 * INSTANCES], workers[2 * INSTANCES :]
    rates: dict[bool, list[float]] = {False: [], True: []}
    for _, holding in itertools.product(range(runs), rates):
        # Until then a follower has a lease too, for the first reads of its workers.
        start = time.monotonic() + IDLE + 1
        held = call(holders if holding else [], "hold", start + seconds)
        rates[holding].append(sum(call(writers, "write_others", start, start + seconds)()))
        held()
    alone, beside = (statistics.median(rates[holding]) for holding in rates)
    label = f"puts of uncached keys: {alone:,.0f}/s, beside {len(holders)} caches {beside:,.0f}/s"
    report_target(f"{label} ({beside / alone:.0%}); target 90%", met=beside >= 0.9 * alone)
    for holder, stop in zip(holders, (signal.SIGKILL, signal.SIGSTOP), strict=False):
        call([holder], "hold", time.monotonic() + 1.2)()
        os.kill(holder.process.pid or 0, stop)
        (delay,) = call(writers[:1], "time_write")()
        report_target(f"after {stop.name} of a holder, a write took {delay:.2f} s; target 1 s", met=delay <= 1)


def main() -> None:
    """Starts the systems and runs all loads."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--json", type=Path, help="file to write the rates to")
    args = parser.parse_args()
    with ExitStack() as stack:
        root = stack.enter_context(tempfile.TemporaryDirectory())
        valkey, etcd = stack.enter_context(redis_server(root)), stack.enter_context(etcd_cluster(root))
        addresses = free_addresses(2 * INSTANCES)
        listen, http = addresses[:INSTANCES], addresses[INSTANCES:]
        settings = {
            "cluster_name": "shop",
            "peers": listen,
            "secret": secrets.token_hex(),
            "archive": f"{root}/archive",
        }
        create = ["archive", "create", f"{root}/archive", "--cluster-name=shop"]
        subprocess.run([sys.executable, "-m", "distkv", *create], check=True, stdout=subprocess.DEVNULL)
        workers: list[Remote] = []
        # The first worker of each instance hosts its node.
        for _ in range(WORKERS):
            for n in range(INSTANCES):
                own = settings | {"listen": listen[n], "http_listen": http[n]}
                workers.append(Remote(stack, f"{root}/n{n}", own, etcd[n % 3], valkey))
            for worker in workers[-INSTANCES:]:
                worker.pipe.recv()
        deadline = time.monotonic() + 120
        while not all(call(workers[:1], "is_healthy")()):
            if time.monotonic() > deadline:
                raise TimeoutError("the cluster did not become healthy")
            time.sleep(0.5)
        call(workers[:1], "fill")()
        save_rates(args.json, compare(workers, http, args.seconds, args.runs))
        measure_writes(workers, args.seconds, args.runs)


if __name__ == "__main__":
    main()
