"""A gunicorn service with embedded ephemeral nodes keeps its data while its instances are replaced.

ROLLOUT_DEPLOYS    rolling deploys (10)
ROLLOUT_MIB        stored data (200)
ROLLOUT_SEED       chooses the instances that stop, and the times of crashes (1)
ROLLOUT_SCENARIOS  some of rolling,blue_green,scale,kill,crash_loop (all)
ROLLOUT_GUNICORN   further flags, such as --preload

A failed run keeps `events.log` and each instance's log. To keep them always, pass `-o tmp_path_retention_policy=all`.
A stall is the time from a write's first request to its acknowledgement, failed requests included.
"""

import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import count

import distkv
from fleet import GRACE_SECONDS, WORKERS, Fleet, KilledError, Phase, RequestError, holds_within

DEPLOYS = int(os.environ.get("ROLLOUT_DEPLOYS", "10"))
MIB = int(os.environ.get("ROLLOUT_MIB", "200"))
SEED = int(os.environ.get("ROLLOUT_SEED", "1"))
SETTINGS = "ephemeral=true&bootstrap_expect=3"
BULK_BYTES = 128 << 10
WRITE_PAUSE = 0.1


def value_of(key):
    return random.Random(key).randbytes(BULK_BYTES if key.startswith("/bulk/") else 100)


class Workload:
    """Writes each key once, so that no later write hides a lost one."""

    def __init__(self, fleet):
        self.fleet = fleet
        self.acknowledged = []
        self.stopped = threading.Event()

    def request(self, method, key, body=None):
        """Repeats a request until it succeeds, and counts the failures."""
        deadline = time.monotonic() + 120
        while True:
            phase = self.fleet.phases[-1]
            try:
                return self.fleet.request(method, key, body)
            except RequestError as error:
                (phase.killed_requests if isinstance(error, KilledError) else phase.failures).append(str(error))
                self.fleet.log(f"{method} {key} failed: {error}")
                if time.monotonic() > deadline:
                    self.fleet.problems.append(f"{method} {key} failed for 120 s: {error}")
                    self.stopped.set()
                if self.stopped.wait(WRITE_PAUSE):
                    raise

    def write(self, key):
        phase, began = self.fleet.phases[-1], time.monotonic()
        try:
            self.request("PUT", key, value_of(key))
            self.acknowledged.append(key)
        finally:
            phase.stalls.append(stall := time.monotonic() - began)
            if stall > 1:
                self.fleet.log(f"PUT {key} took {stall:.1f} s")

    def load(self):
        with ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(self.write, (f"/bulk/{number}" for number in range((MIB << 20) // BULK_BYTES))))

    @contextmanager
    def writing(self):
        numbers = count()

        def write_until_stopped():
            with suppress(RequestError):  # already counted
                while not self.stopped.wait(WRITE_PAUSE):
                    self.write(f"/write/{next(numbers)}")

        # With no more writers than an instance has workers, a request never waits for another one.
        with ThreadPoolExecutor(WORKERS) as pool:
            writers = [pool.submit(write_until_stopped) for _ in range(WORKERS)]
            try:
                yield
            finally:
                self.stopped.set()
        for writer in writers:
            writer.result()
        self.stopped.clear()

    def assert_stored(self, keys):
        with ThreadPoolExecutor(WORKERS) as pool:
            intact = pool.map(lambda key: self.request("GET", key) == value_of(key), keys)
            lost = [key for key, found in zip(keys, intact, strict=True) if not found]
        assert not lost, f"{len(lost)} of {len(keys)} acknowledged writes are lost or changed: {lost[:10]}"


def assert_members_are_the_instances(fleet):
    fleet.wait_for_exits()
    addresses = sorted(f"{instance.host}:{fleet.node_port}" for instance in fleet.running)
    expected = [(address, "up") for address in addresses]

    def members(address):
        try:
            with distkv.connect(address) as db:
                return sorted((member.address, member.state) for member in db.members())
        except distkv.Error as error:
            return error

    for address in addresses:
        assert holds_within(90, lambda address=address: members(address) == expected), (address, members(address))
    assert not fleet.problems


def begin(fleet, name):
    print(f"{time.strftime('%X')} {name}", flush=True)
    fleet.log(f"phase: {name}")
    fleet.phases.append(Phase(name))


def rolling(fleet, chance):
    for number in range(1, DEPLOYS + 1):
        begin(fleet, f"deploy {number}")
        for old in chance.sample(fleet.running, 3):
            fleet.add(1)
            fleet.terminate([old])


def blue_green(fleet, chance):
    begin(fleet, "blue-green")
    blue = fleet.running
    fleet.add(3)
    fleet.terminate(blue)


def scale(fleet, chance):
    begin(fleet, "3 to 10")
    fleet.add(7)
    begin(fleet, "10 to 3")
    fleet.terminate(chance.sample(fleet.running, 7))


def kill(fleet, chance):
    begin(fleet, "kill")
    fleet.kill(chance.choice(fleet.running))
    fleet.add(1)


def crash_loop(fleet, chance):
    begin(fleet, "crash loop")
    for number in range(8):
        # Every other instance has certainly joined when it dies. The rest may still be starting.
        if number % 2:
            fleet.start()
        else:
            fleet.add(1)
        time.sleep(chance.uniform(0, 2))
        fleet.kill(fleet.instances[-1])
        fleet.wait_for_exits()


SCENARIOS = {scenario.__name__: scenario for scenario in (rolling, blue_green, scale, kill, crash_loop)}


def report(phases):
    row = "{:<12}{:>9}{:>8}{:>8}{:>16}{:>15}{:>14}{:>17}".format
    print(
        row("phase", "time", "writes", "failed", "cut by SIGKILL", "longest stall", "longest exit", "SIGKILLs needed")
    )
    ends = [phase.began for phase in phases[1:]] + [time.monotonic()]
    for phase, end in zip(phases, ends, strict=True):
        counts = map(len, (phase.stalls, phase.failures, phase.killed_requests))
        longest = (f"{max(times):.2f} s" if times else "-" for times in (phase.stalls, phase.exits))
        overdue = sum(seconds >= GRACE_SECONDS for seconds in phase.exits)
        print(row(phase.name, f"{end - phase.began:.0f} s", *counts, *longest, overdue))
    for phase in phases:
        for failure, times in Counter(phase.failures).most_common(3):
            print(f"{phase.name}: {times} x {failure}")


def test_a_service_keeps_its_data_through_deploys(tmp_path):
    scenarios = [SCENARIOS[name] for name in os.environ.get("ROLLOUT_SCENARIOS", ",".join(SCENARIOS)).split(",")]
    print(f"\nseed {SEED}, {MIB} MiB, logs in {tmp_path}")
    with closing(Fleet(tmp_path, SETTINGS, os.environ.get("ROLLOUT_GUNICORN", "").split())) as fleet:
        workload = Workload(fleet)
        try:
            fleet.add(3)
            assert_members_are_the_instances(fleet)
            begin(fleet, "load")
            workload.load()
            with workload.writing():
                for scenario in scenarios:
                    before = len(workload.acknowledged)
                    scenario(fleet, random.Random(f"{SEED} {scenario.__name__}"))
                    assert_members_are_the_instances(fleet)
                    assert len(workload.acknowledged) > before
                    # A sample shows which scenario lost a partition. All keys are read at the end.
                    workload.assert_stored(random.choices(workload.acknowledged, k=200))
            begin(fleet, "read all")
            workload.assert_stored(workload.acknowledged)
            assert_members_are_the_instances(fleet)
        finally:
            report(fleet.phases)
