"""Compares Celery on distkv (a directory) and on Redis (appendfsync always), each as both broker and result backend.

Each has a prefork worker with Celery's defaults. They take short turns, so that the machine's drift affects both alike.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import celery
import distkv.contrib.celery  # noqa: F401 (registers the scheme)
from redis_server import redis_server
from targets import Rates, report_target, save_rates

TASKS = 500
WAIT_SECONDS = 120


def echo(number: int) -> int:
    return number


def application(url: str | None) -> celery.Celery:
    app = celery.Celery(broker=url, backend=url, set_as_current=False)
    app.task(name="echo", shared=False)(echo)
    return app


app = application(os.environ.get("BENCH_URL"))


@contextmanager
def worker(url: str, processes: int) -> Iterator[celery.Celery]:
    """Runs a worker, and yields a producer's application. The producer connects first, and so hosts a directory."""
    command = [sys.executable, "-m", "celery", "-q", "-A", Path(__file__).stem, "worker", f"-c{processes}"]
    with application(url) as producer:
        first = producer.send_task("echo", (0,))
        with subprocess.Popen(command, cwd=Path(__file__).parent, env=os.environ | {"BENCH_URL": url}) as process:
            try:
                first.get(WAIT_SECONDS)
                yield producer
            finally:
                process.terminate()


def rate(producer: celery.Celery, in_flight: int) -> float:
    """Tasks per second, from sending to reading their results."""
    start = time.monotonic()
    for _ in range(TASKS // in_flight):
        results = [producer.tasks["echo"].delay(number) for number in range(in_flight)]
        if [result.get(WAIT_SECONDS) for result in results] != list(range(in_flight)):
            raise ValueError("a task has a wrong result")
    return TASKS / (time.monotonic() - start)


def main() -> None:
    """Prints the median rates. Fails only on a wrong result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--processes", type=int, default=4)
    parser.add_argument("--turns", type=int, default=3, help="turns of each broker and load, after one for warm-up")
    parser.add_argument("--json", type=Path, help="file to write the rates to")
    args = parser.parse_args()
    rows: Rates = {}
    print("Celery", celery.__version__)
    with (
        tempfile.TemporaryDirectory() as directory,
        redis_server(directory) as port,
        worker(f"distkv://{directory}/distkv", args.processes) as on_distkv,
        worker(f"redis://127.0.0.1:{port}", args.processes) as on_redis,
    ):
        for in_flight in (1, TASKS):
            rounds = [(rate(on_distkv, in_flight), rate(on_redis, in_flight)) for _ in range(1 + args.turns)][1:]
            ours, theirs = (statistics.median(rates) for rates in zip(*rounds, strict=True))
            ratios = [first / second for first, second in rounds]
            report_target(
                f"{in_flight:3} in flight: distkv {ours:,.0f}/s, redis {theirs:,.0f}/s, "
                f"ratio {ours / theirs:.2f} (turns: {min(ratios):.2f} to {max(ratios):.2f}; target: 1)",
                met=ours >= theirs,
            )
            rows[f"Celery tasks, {in_flight} in flight"] = {"distkv": ours, "Valkey": theirs}
    save_rates(args.json, rows)


if __name__ == "__main__":
    main()
