"""Counts the instructions that one node executes per call, with callgrind, and compares two builds of the server.

Unlike rates, the counts hardly depend on the machine or its load.
"""

import argparse
import asyncio
import itertools
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from distkv import aio
from server import server

# Whether it writes, the calls in flight, and the rounds.
LOADS = {
    "lone get": (False, 1, 2000),
    "batched get": (False, 256, 60),
    "lone put": (True, 1, 1000),
    "batched put": (True, 256, 30),
}
TOLERANCE = 1.05
# Periodic work and idle polling only add instructions, so the lowest count is used.
RUNS = 3
TIMEOUT = 120


async def call(db: aio.Client, writes: bool, in_flight: int, rounds: int) -> None:
    keys = [f"app/{n:08}" for n in range(in_flight)]
    for _ in range(rounds):
        await asyncio.gather(*(db.put(key, bytes(256)) if writes else db.get(key) for key in keys))


def control(pid: int, *command: str) -> None:
    subprocess.run(["vgdb", f"--pid={pid}", *command], check=True, capture_output=True, timeout=TIMEOUT)


async def count(program: str, profiles: Path) -> list[float]:
    """Returns the instructions per call of each load, and writes the profile of each run."""
    callgrind = ["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={profiles}"]
    counts = []
    # With one partition, periodic work is a small part of the count.
    with server([*callgrind, program], "--partitions=1") as (pid, address):
        async with aio.connect(address, timeout=TIMEOUT) as db:
            await call(db, True, 256, 1)
            control(pid, "instrumentation", "on")
            dumps = (Path(f"{profiles}.{number}") for number in itertools.count(1))
            for writes, in_flight, rounds in LOADS.values():
                await call(db, writes, in_flight, rounds // 10)
                totals = []
                for _ in range(RUNS):
                    control(pid, "zero")
                    await call(db, writes, in_flight, rounds)
                    control(pid, "dump")
                    (total,) = re.findall(r"^summary: (\d+)", next(dumps).read_text(), re.MULTILINE)
                    totals.append(int(total))
                counts.append(min(totals) / (in_flight * rounds))
    return counts


def main() -> int:
    """Fails if a count has grown by more than 5%."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", help="the distkv program of a release")
    parser.add_argument("current", help="the distkv program to check")
    parser.add_argument("--profiles", type=Path, help="keep the profiles for callgrind_annotate in this directory")
    args = parser.parse_args()
    if not shutil.which("valgrind"):
        parser.error("valgrind is not installed")
    with tempfile.TemporaryDirectory() as scratch:
        profiles = args.profiles or Path(scratch)
        profiles.mkdir(exist_ok=True)
        baseline = asyncio.run(count(args.baseline, profiles / "baseline"))
        current = asyncio.run(count(args.current, profiles / "current"))
    for name, before, now in zip(LOADS, baseline, current, strict=True):
        print(f"{name:12} baseline {before:8,.0f}  now {now:8,.0f} instructions  ratio {now / before:.2f}")
    return int(any(now > TOLERANCE * before for before, now in zip(baseline, current, strict=True)))


if __name__ == "__main__":
    sys.exit(main())
