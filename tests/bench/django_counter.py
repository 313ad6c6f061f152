"""Compares Django's `cache.incr` on one key on distkv (a directory) and on Redis (appendfsync always).

The callers are processes, or threads of fewer processes. The backends take short turns.
"""

import argparse
import multiprocessing
import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

from django.core.cache import caches
from django_caches import TURN_SECONDS, configure
from redis_server import redis_server
from targets import report_target

BACKENDS = ("distkv", "redis")
CALLERS = 32


def reset(backend: str) -> int:
    """Returns the counter, and sets it to 0."""
    count: int = caches[backend].get("hits", 0)
    caches[backend].set("hits", 0, 3600)
    return count


def turn(backend: str, threads: int, start: float) -> int:
    """The increments that one process makes in a turn."""
    cache = caches[backend]

    def count(_: int) -> int:
        calls = 0
        time.sleep(max(0, start - time.monotonic()))
        while time.monotonic() < start + TURN_SECONDS:
            cache.incr("hits")
            calls += 1
        return calls

    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(count, range(threads)))


def rate(pool: ProcessPoolExecutor, processes: int, backend: str) -> float:
    pool.submit(reset, backend).result(60)
    start = time.monotonic() + 0.1
    turns = [pool.submit(turn, backend, CALLERS // processes, start) for _ in range(processes)]
    calls = sum(one.result(60) for one in turns)
    if calls != (count := pool.submit(reset, backend).result(60)):
        raise ArithmeticError(f"{backend} has counted {count} of {calls} increments")
    return calls / TURN_SECONDS


def main() -> None:
    """Prints the median rates. Fails only on a wrong result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=7, help="turns of each backend, after two for warm-up")
    args, fork = parser.parse_args(), multiprocessing.get_context("fork")
    for processes in (1, 4, CALLERS):
        with (
            tempfile.TemporaryDirectory() as directory,
            redis_server(directory) as port,
            ProcessPoolExecutor(processes, fork, configure, (directory, port)) as pool,
        ):
            rounds = [[rate(pool, processes, backend) for backend in BACKENDS] for _ in range(2 + args.turns)][2:]
        ours, theirs = map(statistics.median, zip(*rounds, strict=True))
        callers = f"{processes} processes of {CALLERS // processes} threads"
        print(f"{callers}: distkv {ours:,.0f}/s, redis {theirs:,.0f}/s, ratio {ours / theirs:.2f}")
        report_target(f"incr, {callers}: distkv is as fast", met=ours >= theirs)


if __name__ == "__main__":
    main()
