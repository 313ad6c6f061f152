"""Measures a get in the host process of a shared store, and how often an idle store wakes its process."""

import resource
import statistics
import tempfile
import time
import timeit

import distkv
from targets import report_target

CALLS = 20_000
IDLE_SECONDS = 20


def get_microseconds(db: distkv.Client) -> float:
    db.put("key", bytes(256))
    return timeit.timeit(lambda: db.get("key"), number=CALLS) / CALLS * 1e6


def main() -> None:
    """Prints both measurements and their targets."""
    with tempfile.TemporaryDirectory() as root, distkv.open(f"{root}/exclusive") as exclusive:
        with distkv.open(f"{root}/shared", shared=True) as shared:
            turns = [(get_microseconds(exclusive), get_microseconds(shared)) for _ in range(7)]
        alone, hosting = (statistics.median(times) for times in zip(*turns, strict=True))
        print(f"get: exclusive {alone:.1f} us, host of a shared store {hosting:.1f} us, ratio {hosting / alone:.2f}")
        time.sleep(IDLE_SECONDS / 2)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
        time.sleep(IDLE_SECONDS)
        wakes = (resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before) / IDLE_SECONDS
    report_target("get: ratio at most 3", met=hosting <= 3 * alone)
    report_target(f"idle: {wakes:.1f} wake-ups per second, at most 10", met=wakes <= 10)


if __name__ == "__main__":
    main()
