"""Measures the idle cost of a service's instances, and then replaces all of them while each writes once a second.

It fails if an acknowledged write is lost, an instance does not drain in time, or the members differ from the instances.
"""

import argparse
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import closing
from pathlib import Path

import distkv
from fleet import Fleet, Instance, holds_within
from pod_template import SERVICES, Image, Template

# Longer than probation, and than a link between two spares stays open.
SETTLE_SECONDS = 20


def connect(fleet: Fleet) -> distkv.Client:
    """A thin client of the running instances."""
    addresses = [f"{it.host}:{fleet.ports['grpc']}" for it in fleet.running]
    return distkv.connect(addresses, timeout=60, secret_file=fleet.tls["secret_file"])


def packets(fleet: Fleet) -> dict[int, dict[str, int]]:
    """For each process, the packets that each of its connections to other nodes has sent and received."""
    port = fleet.ports["grpc"]
    command = ["ss", "-HOtinp", "state", "established", f"( sport = :{port} or dport = :{port} )"]
    found: dict[int, dict[str, int]] = defaultdict(dict)
    for line in subprocess.check_output(command, text=True, timeout=60).splitlines():
        if process := re.search(r"pid=(\d+)", line):
            ends = " ".join(line.split()[2:4])
            found[int(process[1])][ends] = sum(map(int, re.findall(r" segs_(?:in|out):(\d+)", line)))
    return found


def cpu_seconds(instance: Instance) -> float:
    """The CPU time of the instance's process."""
    fields = Path(f"/proc/{instance.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure_idle(fleet: Fleet, seconds: float) -> None:
    """Prints the medians of the spares and of the storing members."""
    with connect(fleet) as db:
        storing = {member.address.partition(":")[0] for member in db.members() if member.replicas}
    time.sleep(SETTLE_SECONDS)
    before, used = packets(fleet), {it: cpu_seconds(it) for it in fleet.running}
    time.sleep(seconds)
    after, used = packets(fleet), {it: cpu_seconds(it) - earlier for it, earlier in used.items()}

    def cost(instance: Instance) -> tuple[float, float, float]:
        old, new = before[instance.process.pid], after[instance.process.pid]
        count = sum(total - old.get(ends, 0) for ends, total in new.items())
        return len(new), count / seconds, 100 * used[instance] / seconds

    for role, stores in ("spare", False), ("storing member", True):
        costs = [cost(it) for it in fleet.running if (it.host in storing) == stores]
        links, rate, cpu = map(statistics.median, zip(*costs, strict=True))
        print(f"idle among {len(used)}, {role}: {links:.0f} connections, {rate:.0f} packets/s, {cpu:.1f}% of a core")


def grow(fleet: Fleet, size: int, surge: int) -> None:
    """Starts instances until there are `size`."""
    while (missing := size - len(fleet.running)) > 0:
        fleet.add(min(missing, surge))


def deploy(fleet: Fleet, surge: int, chance: random.Random) -> None:
    """Stops an old instance for each new one that is ready. As in Kubernetes, terminating ones do not count."""
    size, old = len(fleet.running), chance.sample(fleet.running, len(fleet.running))
    fleet.revision += 1

    def can_stop() -> bool:
        return sum(it.ready for it in fleet.running) > size

    while old:
        while len(fleet.running) < size + min(surge, len(old)):
            fleet.start()
        assert holds_within(180, lambda: fleet.problems or can_stop()), "no new instance is ready"
        assert not fleet.problems, fleet.problems
        fleet.terminate([old.pop()])
    fleet.wait_for_exits()


def verify(fleet: Fleet) -> int:
    """Returns the number of acknowledged writes."""
    expected = sorted((f"{it.host}:{fleet.ports['grpc']}", "up") for it in fleet.running)
    with connect(fleet) as db:
        assert holds_within(90, lambda: sorted((it.address, it.state) for it in db.members()) == expected)
        assert holds_within(90, db.health), db.health()
        written = {key.encode() for it in fleet.instances for ok, key in it.work() if ok}
        lost = written - {key for key, value in db.scan(prefix="/busy/") if key == value}
    assert not lost, f"{len(lost)} of {len(written)} acknowledged writes are lost"
    assert not fleet.problems, fleet.problems
    assert not any(it.killed for it in fleet.instances), "an instance did not exit within its grace period"
    return len(written)


def run(root: Path, options: argparse.Namespace) -> None:
    """Uses the example Deployment's settings, probe, hook and grace period."""
    image = Image([sys.executable, str(SERVICES / "rollout_script.py")], web=False, busy=False)
    (root / "idle").touch()
    with closing(Fleet(root, Template(image))) as fleet:
        fleet.add(3)
        for size in sorted({min(10, options.instances), options.instances}):
            grow(fleet, size, options.surge)
            measure_idle(fleet, options.seconds)
        (root / "idle").unlink()
        assert holds_within(60, lambda: all(it.work() for it in fleet.running))
        began = time.monotonic()
        deploy(fleet, options.surge, random.Random(options.seed))
        took, written = time.monotonic() - began, verify(fleet)
        failed = sum(not ok for it in fleet.instances for ok, _ in it.work())
        slowest_exit = max(fleet.phases[-1].exits)
    rows = [line.split() for file in root.glob("*.times") for line in file.read_text().splitlines()]
    times = sorted(float(seconds) for start, seconds in rows if began <= float(start) <= began + took)
    print(f"deploy of {options.instances} instances: {took:.0f} s, slowest exit {slowest_exit:.1f} s")
    print(f"writes: {written} acknowledged, none lost, {failed} failed")
    median, p99 = times[len(times) // 2], times[len(times) * 99 // 100]
    print(f"latency during the deploy: median {median:.3f} s, p99 {p99:.2f} s, longest {times[-1]:.2f} s")


def main() -> None:
    """Runs in a temporary directory, unless the logs are to be kept."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--instances", type=int, default=50)
    # Each start, and each preStop hook, keeps a core busy. Many more than there are cores starve the members.
    parser.add_argument("--surge", type=int, default=os.cpu_count(), help="new instances that start at a time")
    parser.add_argument("--seconds", type=float, default=20, help="of each idle measurement")
    parser.add_argument("--seed", type=int, default=1, help="chooses the order in which instances stop")
    parser.add_argument("--logs", type=Path, help="a new directory that keeps the instances' logs")
    options = parser.parse_args()
    if options.logs:
        options.logs.mkdir()
    with tempfile.TemporaryDirectory() as directory:
        run((options.logs or Path(directory)).resolve(), options)


if __name__ == "__main__":
    main()
