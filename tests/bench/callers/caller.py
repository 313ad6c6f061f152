"""Makes the calls of `everyday.py` from Python. `caller.c` and `Caller.java` do the same in their languages.

The arguments are distkv's location, and the peer: the path of an SQLite database, or the port of a Valkey server.
Each line of the input is `SYSTEM CALL MILLISECONDS KEYS VALUE_BYTES`, where the system is `distkv` or `peer`.
The answer is the median time of a call in nanoseconds, and the calls per second.
"""

import itertools
import os
import random
import sqlite3
import sys
import time
from collections.abc import Callable
from typing import Any

import distkv
import redis

# Python prepares its calls before a turn, because that takes longer than some of them.
PLANNED_CALLS = 3000
Calls = dict[str, Callable[..., object]]


def distkv_calls(location: str) -> Calls:
    db = distkv.connect(location)

    def swap(one: bytes, other: bytes) -> None:
        def function(transaction: distkv.Transaction) -> None:
            values = transaction.get(one), transaction.get(other)
            transaction.put(one, values[1] or b"")
            transaction.put(other, values[0] or b"")

        db.transact(function)

    return {
        "get": db.get,
        "lease_get": lambda key: db.get(key, consistency="lease"),
        "get_many": db.get_many,
        "scan": lambda prefix: list(db.scan(prefix=prefix)),
        "count": db.count,
        "put": db.put,
        "transaction": swap,
    }


def sqlite_calls(path: str) -> Calls:
    run = sqlite3.connect(path, isolation_level=None).execute
    run("PRAGMA synchronous=FULL")
    in_range = "FROM kv WHERE key >= ? AND key < ?"

    def get(key: bytes) -> Any:
        return run("SELECT value FROM kv WHERE key = ?", (key,)).fetchone()[0]

    def put(key: bytes, value: bytes) -> None:
        run("REPLACE INTO kv VALUES (?, ?)", (key, value))

    def swap(one: bytes, other: bytes) -> None:
        run("BEGIN IMMEDIATE")
        values = get(one), get(other)
        put(one, values[1])
        put(other, values[0])
        run("COMMIT")

    scan, count = f"SELECT key, value {in_range}", f"SELECT count(*) {in_range}"
    return {
        "get": get,
        "get_many": lambda keys: dict(run("SELECT key, value FROM kv WHERE key IN (?,?,?,?,?,?,?,?,?,?)", keys)),
        "scan": lambda prefix: run(scan, (prefix, prefix + b"~")).fetchall(),
        "count": lambda prefix: run(count, (prefix, prefix + b"~")).fetchone(),
        "put": put,
        "transaction": swap,
    }


def valkey_calls(port: int) -> Calls:
    server: Any = redis.Redis("127.0.0.1", port)

    def swap(one: bytes, other: bytes) -> None:
        with server.pipeline() as transaction:
            transaction.watch(one, other)
            values = transaction.get(one), transaction.get(other)
            transaction.multi()
            transaction.set(one, values[1])
            transaction.set(other, values[0])
            transaction.execute()

    return {"get": server.get, "lease_get": server.get, "put": server.set, "transaction": swap}


def plan(name: str, keys: int, value: bytes) -> tuple[str, tuple[object, ...]]:
    """The next call, with its arguments."""

    def key() -> bytes:
        return b"key/%08d" % random.randrange(keys)

    if name == "mixed":
        # Popularity falls with the rank, as in a Zipf distribution.
        popular = b"key/%08d" % (int(keys ** random.random()) - 1)
        return ("put", (popular, value)) if random.random() < 0.01 else ("lease_get", (popular,))
    arguments: dict[str, Callable[[], tuple[object, ...]]] = {
        "get": lambda: (key(),),
        "get_many": lambda: ([key() for _ in range(10)],),
        "scan": lambda: (key()[:-2],),
        "count": lambda: (key()[:-3],),
        "put": lambda: (key(), value),
        "transaction": lambda: (key(), key()),
    }
    return name, arguments[name]()


def turn(calls: Calls, name: str, milliseconds: int, keys: int, value_bytes: int) -> tuple[int, float]:
    value = os.urandom(value_bytes)
    planned = [plan(name, keys, value) for _ in range(PLANNED_CALLS)]
    times: list[int] = []
    start = began = time.perf_counter_ns()
    for chosen, arguments in itertools.cycle(planned) if name == "mixed" else planned:
        calls[chosen](*arguments)
        ended = time.perf_counter_ns()
        times.append(ended - began)
        began = ended
        if ended > start + milliseconds * 1_000_000 and len(times) >= 3:
            break
    return sorted(times)[len(times) // 2], 1e9 * len(times) / (began - start)


def main() -> None:
    location, peer = sys.argv[1:]
    systems = {
        "distkv": distkv_calls(location),
        "peer": valkey_calls(int(peer)) if peer.isdigit() else sqlite_calls(peer),
    }
    print("ready", flush=True)
    for line in sys.stdin:
        system, name, *numbers = line.split()
        print(*turn(systems[system], name, *map(int, numbers)), flush=True)


if __name__ == "__main__":
    main()
