"""Measures the archive on a local S3 server: the write rate, an increment, a recovery, and the requests per day."""

import os
import random
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import distkv
from instances import Service, until

BATCH = 256
CALLERS = 4
KEYS = 100_000
MIB = 1 << 20
PARTITION_BASE = "the archive's next record needs a base"
SECONDS_PER_DAY = 86_400


@contextmanager
def running(*, counted: bool = True, **settings: object) -> Iterator[Service]:
    """A service of `distkv serve`. Unless its requests are `counted`, they bypass the proxy."""
    with tempfile.TemporaryDirectory() as root, Service(Path(root), serve=True) as service:
        if not counted:
            service.environment = dict(os.environ)
        service.start(**settings)
        yield service


def fill(db: distkv.Client, keys: range, value_bytes: int) -> None:
    """Writes random values."""
    for start in keys[::1000]:
        db.put_many({f"key/{n:08}": os.urandom(value_bytes) for n in range(start, start + 1000)})


def cpu_seconds(service: Service) -> float:
    """The CPU time of all nodes."""
    fields = (Path(f"/proc/{it.pid}/stat").read_text().rpartition(")")[2].split() for it in service.processes.values())
    return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")


def put_rate(service: Service, batch: int, keys: int, seconds: float) -> float:
    """Puts per second of 256-byte values to random keys."""
    values, end = [os.urandom(256) for _ in range(KEYS)], time.monotonic() + seconds

    def caller(db: distkv.Client) -> int:
        count = 0
        while time.monotonic() < end:
            db.put_many({f"key/{n:08}": values[n % KEYS] for n in random.sample(range(keys), batch)})
            count += batch
        return count

    with service.connect() as db, ThreadPoolExecutor(CALLERS) as pool:
        return sum(pool.map(caller, [db] * CALLERS)) / seconds


def writes() -> None:
    """Alternates three runs of 20 s with and without an archive. A key is archived once in an interval at most."""
    for batch, keys in (1, KEYS), (BATCH, KEYS), (BATCH, 10 * KEYS):
        rates: dict[bool, list[float]] = {False: [], True: []}
        for archived in [False, True] * 3:
            with running(counted=False) if archived else running(counted=False, archive=None) as service:
                # Until the first increment, the archive has nothing to do.
                put_rate(service, batch, keys, 10)
                rates[archived].append(put_rate(service, batch, keys, 20))
        plain, with_archive = (statistics.median(rates[it]) for it in (False, True))
        runs = {it: [round(rate) for rate in found] for it, found in rates.items()}
        print(f"batches of {batch}, {keys} keys: {with_archive / plain:.0%} of the rate (target 90%); {runs}")


def increments() -> None:
    """Changes 1,000 keys before each of 20 increments, and counts the CPU time of all nodes and the uploaded bytes."""
    with running(archive_interval=0.5) as service, service.connect() as db:
        for keys in range(KEYS), range(KEYS, 10 * KEYS):
            fill(db, keys, 100)
            # Lets compactions end, and the increments so far be replaced by a base.
            for _ in range(10):
                db.put("key/00000000", "changed")
                service.wait_until_archived()
            cpu, uploaded = cpu_seconds(service), service.proxy.uploaded
            for _ in range(20):
                db.put_many({f"key/{n:08}": os.urandom(100) for n in random.sample(range(keys.stop), 1000)})
                time.sleep(1)
            cpu, uploaded = cpu_seconds(service) - cpu, service.proxy.uploaded - uploaded
            print(f"{keys.stop} keys: {1000 * cpu / 20:.0f} ms of CPU and {uploaded / 20 / 1024:.0f} KiB per increment")


def one_key() -> None:
    """Archives 10,000 increments of one key beside 100,000 others, in a directory and without waiting for intervals."""
    with tempfile.TemporaryDirectory() as root:
        archive = Path(root) / "archive"
        with Service(Path(root), size=1, archive=str(archive), serve=True) as service:
            service.create_archive()
            service.start(archive_interval=0.1)
            with service.connect() as db:
                fill(db, range(KEYS), 100)
                for _ in range(10):
                    db.increment("visits")
                    service.wait_until_archived()
                before = {part.name for part in (archive / "parts").iterdir()}
                first = len(os.listdir(archive / "records"))
                earlier_bases = service.log().count(PARTITION_BASE)
                # After a drain, each write waits for a record of its own.
                service.succeed("drain", service.dir(0))
                for _ in range(10_000):
                    db.increment("visits")
            records = len(os.listdir(archive / "records")) - first
            sizes = [part.stat().st_size for part in (archive / "parts").iterdir() if part.name not in before]
            bases = service.log().count(PARTITION_BASE) - earlier_bases
            # A base of all keys is not logged, but cannot be smaller than their random values.
            share = sum(sizes) / (KEYS * 100)
            print(f"{records} records of one key: {share:.0%} of the store, {bases} bases of partitions (target: none)")


def recovery() -> None:
    """Stops a node with 1 GiB of random values, and starts three empty ones."""
    with tempfile.TemporaryDirectory() as root, Service(Path(root), serve=True) as service:
        service.environment = dict(os.environ)
        service.launch([0], join=None, bootstrap_expect=None, drain_timeout=120)
        service.wait_until_ready()
        with service.connect() as db:
            fill(db, range(1049 * 1000), 1012)
        service.wait_until_archived()
        service.stop()
        began = time.monotonic()
        service.launch(drain_timeout=120)
        until(lambda: service.log().count("claimed the archive") == 2, 300)
        claimed = time.monotonic()
        until(lambda: "recovered the cluster" in service.log(), 300)
        with until(service.connect) as db:
            until(lambda: db.get("key/01048999"))
            readable = time.monotonic()
            service.wait_until_ready()
            ready = time.monotonic()
            status = "".join(Path(f"/proc/{it.pid}/status").read_text() for it in service.processes.values())
            peak = max(map(int, re.findall(r"VmHWM:\s+(\d+)", status))) // 1024
            if db.count() != 1049 * 1000:
                sys.exit("keys are missing")
        print(
            f"1 GiB: claimed after {claimed - began:.1f} s, readable {readable - claimed:.1f} s later (target 60 s),"
            f" all probes pass {ready - claimed:.1f} s after the claim; peak RSS {peak} MiB (memory_limit 512 MiB)"
        )


def requests() -> None:
    """Counts the requests in 60 s, with the default interval."""
    with running() as service, service.connect() as db:
        fill(db, range(10_000), 100)
        service.wait_until_archived()
        actions: dict[str, Callable[[], object]] = {"idle": lambda: None, "busy": lambda: db.increment("visits")}
        for name, action in actions.items():
            service.proxy.requests.clear()
            for _ in range(60):
                action()
                time.sleep(1)
            print(name, {it: count * SECONDS_PER_DAY // 60 for it, count in service.proxy.requests.items()}, "per day")


if __name__ == "__main__":
    steps = {step.__name__: step for step in (writes, increments, one_key, recovery, requests)}
    for name in sys.argv[1:] or steps:
        steps[name]()
