"""What a call costs from Python: one JSON object, with nanoseconds a call (medians) and, for asyncio, calls a second.

`bindings` in this package runs it, and says what it ought to be.
"""

import asyncio
import json
import statistics
import time
from collections.abc import Callable

import distkv
from distkv import aio

ROUNDS = 40
CALLS = 2_500
WRITES = 10_000
IN_FLIGHT = 100
CONSISTENCIES = ("lease", "linearizable")


def waiting(db: distkv.Client, consistency: str) -> float:
    """Nanoseconds that a `get` takes."""
    took = []
    for _ in range(ROUNDS if consistency == "lease" else 8):
        began = time.perf_counter_ns()
        for _ in range(CALLS):
            db.get(b"key", consistency=consistency)  # type: ignore[arg-type]
        took.append((time.perf_counter_ns() - began) / CALLS)
    return statistics.median(took)


async def awaiting(node: distkv.Node, consistency: str) -> float:
    """Calls a second of many coroutines that each make one `get` after the other."""
    async with aio.Client(node.client()) as db:

        async def work() -> None:
            for _ in range(CALLS // 10):
                await db.get(b"key", consistency=consistency)  # type: ignore[call-overload]

        rates = []
        for _ in range(8):
            began = time.perf_counter()
            await asyncio.gather(*(work() for _ in range(IN_FLIGHT)))
            rates.append(IN_FLIGHT * (CALLS // 10) / (time.perf_counter() - began))
        return statistics.median(rates)


def cpu(call: Callable[[], object]) -> float:
    """Nanoseconds of the process's CPU time for each call."""
    began = time.process_time_ns()
    for _ in range(WRITES):
        call()
    return (time.process_time_ns() - began) / WRITES


def rewrite(tx: distkv.Transaction) -> None:
    """Reads the key and writes it."""
    tx.get(b"key")
    tx.put(b"key", bytes(256))


def main() -> None:
    """Measures all of it."""
    told = {}
    with distkv.Node() as node, node.client() as db:
        told["put"] = cpu(lambda: db.put(b"key", bytes(256)))
        told["transaction"] = cpu(lambda: db.transact(rewrite))
        for consistency in CONSISTENCIES:
            told[f"get {consistency}"] = waiting(db, consistency)
            told[f"asyncio {consistency}"] = asyncio.run(awaiting(node, consistency))
    print(json.dumps(told))


if __name__ == "__main__":
    main()
