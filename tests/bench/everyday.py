"""Times everyday calls from Python, Java and C in the README's two configurations.

One directory is compared with SQLite, and three instances of four workers with one Valkey. Both peers sync each write.
The processes take short turns, so that changes in the machine's speed affect all alike. Each language has
its own processes, and calls the peer through its usual library.
"""

import argparse
import json
import os
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import distkv
import redis
from etcd_cluster import free_addresses
from redis_server import redis_server
from targets import report_target

TURNS = 5
TURN_MS = 50
MIXED_TURN_MS = 600
INSTANCES = 3
WORKERS = 4
# The JVM needs the longest, to compile the calls.
WARM_UP_MS = {"Python": 100, "Java": 700, "C": 100}

# The title of each call, and the targets for Python on the first shape: in the host and in another worker.
DIRECTORY_CALLS = {
    "get": ("get", 2, 2),
    "get_many": ("`get_many` of 10", 1.5, 1),
    "scan": ("scan of 100", 1, 0.3),
    "count": ("count of 1,000", 0.7, 0.3),
    "put": ("put", 0.8, 0.55),
    "transaction": ("transaction", 0.7, 0.4),
}
# The mixed load comes last, because writes wait for its leases.
SERVICE_CALLS = {
    "get": ("get", 0.5),
    "put": ("put", 0.45),
    "transaction": ("transaction", 0.6),
    "mixed": ("lease reads, 1% writes", 5),
}


class Shape(NamedTuple):
    """The contents of a store."""

    keys: int
    value_bytes: int

    def batches(self) -> Iterator[dict[bytes, bytes]]:
        for start in range(0, self.keys, 250):
            yield {b"key/%08d" % n: os.urandom(self.value_bytes) for n in range(start, start + 250)}

    def __str__(self) -> str:
        return f"{self.keys:,} x {self.value_bytes:,} B"


SHAPES = (Shape(2000, 256), Shape(2000, 16 << 10), Shape(200_000, 256))
# distkv's rates over the peer's, by the row's title and the language.
Table = dict[str, dict[str, list[float]]]


class Caller:
    """A process that makes calls on request."""

    def __init__(self, stack: ExitStack, command: list[str], location: str, peer: str) -> None:
        pipe = subprocess.PIPE
        process = stack.enter_context(subprocess.Popen([*command, location, peer], stdin=pipe, stdout=pipe, text=True))
        stack.callback(process.kill)
        assert process.stdin
        assert process.stdout
        self.input, self.output = process.stdin, process.stdout

    def answer(self) -> list[str]:
        return self.output.readline().split() or sys.exit("a caller has ended")

    def start(self, system: str, call: str, milliseconds: int, shape: Shape) -> None:
        print(system, call, milliseconds, *shape, file=self.input, flush=True)

    def median_ns(self, system: str, call: str, milliseconds: int, shape: Shape) -> float:
        self.start(system, call, milliseconds, shape)
        return float(self.answer()[0])


def commands(dist: Path) -> dict[str, list[str]]:
    class_path = f"{dist}/kotlin/lib/*:{dist}/everyday/*:{dist}/everyday"
    return {
        "Python": [sys.executable, str(Path(__file__).parent / "callers/caller.py")],
        "Java": ["java", "-cp", class_path, "Caller"],
        "C": [f"{dist}/everyday/caller"],
    }


def compare(callers: list[Caller], language: str, call: str, shape: Shape) -> list[float]:
    """The rate of each caller over that of the last one on the peer."""
    turns = [*((caller, "distkv") for caller in callers), (callers[-1], "peer")]
    times = [
        [caller.median_ns(system, call, milliseconds, shape) for caller, system in turns]
        for milliseconds in (WARM_UP_MS[language], *[TURN_MS] * TURNS)
    ]
    *ours, theirs = map(statistics.median, zip(*times[1:], strict=True))
    shown = " ".join(f"{ns / 1000:9.1f}" for ns in (*ours, theirs))
    print(f"{language:7} {shape!s:18} {call:12} microseconds, the peer's last: {shown}", flush=True)
    return [theirs / ns for ns in ours]


def compare_mixed(hosts: list[Caller], workers: list[Caller], language: str, shape: Shape) -> list[float]:
    """All processes call at once. The rate of the median worker over that on the peer."""
    rates: dict[str, list[float]] = {"distkv": [], "peer": []}
    for system in [*rates] * 4:
        for caller in workers + hosts:
            caller.start(system, "mixed", MIXED_TURN_MS, shape)
        answers = [float(caller.answer()[1]) for caller in workers + hosts]
        rates[system].append(statistics.median(answers[: len(workers)]))
    ours, theirs = (statistics.median(turns[1:]) for turns in rates.values())
    print(f"{language:7} {shape!s:18} {'mixed':12} calls per second, the peer's last: {ours:9.0f} {theirs:9.0f}")
    return [ours / theirs]


def measure_directory(table: Table, language: str, command: list[str]) -> None:
    with ExitStack() as stack:
        root = stack.enter_context(tempfile.TemporaryDirectory())
        sqlite = stack.enter_context(closing(sqlite3.connect(f"{root}/sqlite")))
        sqlite.execute("PRAGMA journal_mode=WAL")
        sqlite.execute("CREATE TABLE kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID")
        callers = []
        for _ in ("host", "worker"):
            callers.append(Caller(stack, command, f"{root}/data", f"{root}/sqlite"))
            callers[-1].answer()
        db = stack.enter_context(distkv.connect(f"{root}/data"))
        for shape in SHAPES:
            for batch in shape.batches():
                db.put_many(batch)
                sqlite.executemany("REPLACE INTO kv VALUES (?, ?)", batch.items())
            sqlite.commit()
            sqlite.execute("PRAGMA wal_checkpoint")
            for call, (title, *_) in DIRECTORY_CALLS.items():
                table.setdefault(f"{title}, {shape}", {})[language] = compare(callers, language, call, shape)


def start_service(stack: ExitStack, command: list[str], root: str, peer: str) -> tuple[list[str], list[list[Caller]]]:
    """The locations of the instances, and their processes. The first of each hosts its node."""
    tool = [sys.executable, "-m", "distkv"]
    Path(root, "secret").touch(0o600)
    Path(root, "secret").write_bytes(subprocess.check_output([*tool, "secret", "new"]))
    subprocess.check_output([*tool, "archive", "create", f"{root}/archive", "--cluster-name=shop"])
    addresses = free_addresses(2 * INSTANCES)
    listen, http = addresses[:INSTANCES], addresses[INSTANCES:]
    common = f"cluster_name=shop&peers={','.join(listen)}&secret_file={root}/secret&archive={root}/archive&timeout=30s"
    locations = [f"distkv://{root}/n{n}?{common}&listen={listen[n]}&http_listen={http[n]}" for n in range(INSTANCES)]
    instances: list[list[Caller]] = [[] for _ in locations]
    for _ in range(WORKERS):
        for instance, location in zip(instances, locations, strict=True):
            instance.append(Caller(stack, command, location, peer))
        for instance in instances:
            instance[-1].answer()
    return locations, instances


def follower_of(db: distkv.Client, locations: list[str]) -> int:
    """Waits until all instances have a replica, and returns one that does not lead."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        members = db.members()
        if db.health() and [member.replicas for member in members] == [1] * INSTANCES:
            leader = max(members, key=lambda member: member.leaders)
            return next(n for n, location in enumerate(locations) if f"&listen={leader.address}&" not in location)
        time.sleep(0.5)
    raise TimeoutError("the cluster did not become healthy")


def measure_service(table: Table, language: str, command: list[str]) -> None:
    with ExitStack() as stack:
        root = stack.enter_context(tempfile.TemporaryDirectory())
        port = stack.enter_context(redis_server(root))
        locations, instances = start_service(stack, command, root, str(port))
        hosts = [instance[0] for instance in instances]
        workers = [worker for instance in instances for worker in instance[1:]]
        for shape in SHAPES:
            with distkv.connect(locations[0]) as db:
                for batch in shape.batches():
                    db.put_many(batch)
                    redis.Redis("127.0.0.1", port).mset(batch)
                # Until the leases of the last shape have ended, and the archive has the data.
                time.sleep(6)
                worker = instances[follower_of(db, locations)][1]
            for call, (title, _) in SERVICE_CALLS.items():
                table.setdefault(f"{title}, {shape}", {})[language] = (
                    compare_mixed(hosts, workers, language, shape)
                    if call == "mixed"
                    else compare([worker], language, call, shape)
                )


def measure_reopening() -> None:
    with tempfile.TemporaryDirectory() as root:
        opens = []
        for _ in range(6):
            began = time.perf_counter()
            with distkv.connect(root) as db:
                db.get("first")
                opens.append(1000 * (time.perf_counter() - began))
                db.put("first", "value")
        db = distkv.connect(root)
        for batch in SHAPES[-1].batches():
            db.put_many(batch)
        began = time.perf_counter()
        db.close()
        close = time.perf_counter() - began
    opening = statistics.median(opens[1:])
    report_target(f"an open takes {opening:.0f} ms; target 15 ms", met=opening <= 15)
    report_target(f"a close after {SHAPES[-1].keys:,} writes takes {close:.2f} s; target 0.15 s", met=close <= 0.15)


def main() -> None:
    """Prints the times and the targets, and saves the ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dist", type=Path, default=Path("dist"), help="the directory with the libraries and callers")
    parser.add_argument("--languages", nargs="+", default=[*WARM_UP_MS], choices=WARM_UP_MS)
    parser.add_argument("--tables", nargs="+", default=["directory", "service"], choices=["directory", "service"])
    parser.add_argument("--json", type=Path, help="file to write the ratios to")
    args = parser.parse_args()
    tables: dict[str, Table] = {}
    measures: dict[str, tuple[Callable[[Table, str, list[str]], None], Mapping[str, tuple[Any, ...]]]] = {
        "directory": (measure_directory, DIRECTORY_CALLS),
        "service": (measure_service, SERVICE_CALLS),
    }
    for name in args.tables:
        measure, calls = measures[name]
        table = tables.setdefault(name, {})
        for language in args.languages:
            measure(table, language, commands(args.dist)[language])
        for title, *targets in calls.values():
            roles = ("host", "worker")[-len(targets) :]
            ratios = table[f"{title}, {SHAPES[0]}"].get("Python", [])
            for role, ratio, target in zip(roles, ratios, targets, strict=False):
                report_target(f"{name}, {title}, {role}: {ratio:.2f}; target {target}", met=ratio >= target)
    measure_reopening()
    if args.json:
        args.json.write_text(json.dumps(tables))


if __name__ == "__main__":
    main()
