"""Services with embedded ephemeral nodes keep their data while their instances are replaced.

ROLLOUT_SCENARIOS  some of rolling,blue_green,scale_in,delete_all,deploys,scale,kill,crash_loop, in place of a run's own
ROLLOUT_SEED       chooses the instances that stop, and the times of crashes (1)
ROLLOUT_DEPLOYS    rolling updates of the bulk run (10)
ROLLOUT_MIB        its stored data (200)
ROLLOUT_GUNICORN   further flags, such as --max-requests=100

A failed run keeps `events.log` and each instance's log. To keep them always, pass `-o tmp_path_retention_policy=all`.
A stall is the time from a write's first request to its acknowledgement, failed requests included.
"""

import fcntl
import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from itertools import count, product

import distkv
import pod_images
import pytest
from fleet import Fleet, KilledError, Phase, RequestError, holds_within
from pod_template import Template

DEPLOYS = int(os.environ.get("ROLLOUT_DEPLOYS", "10"))
MIB = int(os.environ.get("ROLLOUT_MIB", "200"))
SEED = int(os.environ.get("ROLLOUT_SEED", "1"))
RELEASE, RELEASE_VERSION = "076a40ae", "0.4.0"
WRITERS = 3
BULK_BYTES = 128 << 10


def value_of(key):
    return random.Random(key).randbytes(BULK_BYTES) if key.startswith("/bulk/") else key.encode()


class Workload:
    """Writes each key once, so that no later write hides a lost one."""

    def __init__(self, fleet):
        self.fleet = fleet
        self.web = fleet.template.image.web
        self.pause = 2 if fleet.template.image.busy else 0.1
        self.written = []
        self.stopped = threading.Event()

    def acknowledged(self):
        """The keys that requests and the instances' long-running work have written."""
        return self.written + [key for instance in self.fleet.instances for ok, key in instance.work() if ok]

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
                if self.stopped.wait(self.pause / 4):
                    raise

    def write(self, key):
        phase, began = self.fleet.phases[-1], time.monotonic()
        try:
            self.request("PUT", key, value_of(key))
            self.written.append(key)
        finally:
            phase.stalls.append(stall := time.monotonic() - began)
            if stall > 1:
                self.fleet.log(f"PUT {key} took {stall:.1f} s")

    def load(self):
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(self.write, (f"/bulk/{number}" for number in range((MIB << 20) // BULK_BYTES))))

    @contextmanager
    def writing(self):
        numbers = count()

        def write_until_stopped():
            with suppress(RequestError):  # already counted
                while not self.stopped.wait(self.pause):
                    self.write(f"/write/{next(numbers)}")

        # With no more writers than an instance has workers, a request never waits for another one.
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(write_until_stopped) for _ in range(WRITERS if self.web else 0)]
            try:
                yield
            finally:
                self.stopped.set()
        for writer in writers:
            writer.result()
        self.stopped.clear()

    def missing(self, keys):
        if self.web:
            with ThreadPoolExecutor(WRITERS) as pool:
                stored = dict(zip(keys, pool.map(lambda key: self.request("GET", key), keys), strict=True))
        else:
            with distkv.connect(addresses_of(self.fleet), timeout=60, **self.fleet.tls) as db:
                stored = {key: db.get(key) for key in keys}
        return [key for key in keys if stored[key] != value_of(key)]

    def assert_stored(self, keys):
        deadline = time.monotonic() + self.fleet.template.image.stores_within
        lost = self.missing(keys)
        while lost and time.monotonic() < deadline:
            time.sleep(1)
            lost = self.missing(lost)
        assert not lost, f"{len(lost)} of {len(keys)} acknowledged writes are lost or changed: {lost[:10]}"


def addresses_of(fleet):
    return sorted(f"{instance.host}:{fleet.ports['grpc']}" for instance in fleet.running)


def assert_members_are_the_instances(fleet):
    fleet.wait_for_exits()
    addresses = addresses_of(fleet)
    expected = [(address, "up") for address in addresses]

    def members(address):
        try:
            with distkv.connect(address, **fleet.tls) as db:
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


def rolling(fleet, chance, name="rolling", min_ready=0):
    begin(fleet, name)
    fleet.revision += 1
    for old in chance.sample(fleet.running, 3):
        fleet.add(1)
        time.sleep(min_ready)
        fleet.terminate([old])


def deploys(fleet, chance):
    for number in range(1, DEPLOYS + 1):
        rolling(fleet, chance, f"deploy {number}")


def blue_green(fleet, chance):
    begin(fleet, "blue-green")
    fleet.revision += 1
    blue = fleet.running
    fleet.add(3)
    fleet.terminate(blue)


def scale_in(fleet, chance):
    begin(fleet, "3 to 5")
    storing = fleet.running
    fleet.add(2)
    begin(fleet, "5 to 3")
    fleet.terminate(chance.sample(storing, 2))


def delete_all(fleet, chance):
    begin(fleet, "delete all")
    fleet.terminate(fleet.running)
    time.sleep(2)  # a replacement has no address until it has been scheduled
    fleet.add(3)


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


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (rolling, blue_green, scale_in, delete_all, deploys, scale, kill, crash_loop)
}


def chosen(default):
    return [SCENARIOS[name] for name in os.environ.get("ROLLOUT_SCENARIOS", default).split(",")]


def report(fleet):
    phases = fleet.phases
    row = "{:<12}{:>9}{:>8}{:>8}{:>16}{:>15}{:>14}{:>14}".format
    print(row("phase", "time", "PUTs", "failed", "cut by SIGKILL", "longest stall", "longest hook", "longest exit"))
    ends = [phase.began for phase in phases[1:]] + [time.monotonic()]
    for phase, end in zip(phases, ends, strict=True):
        counts = map(len, (phase.stalls, phase.failures, phase.killed_requests))
        longest = (f"{max(times):.2f} s" if times else "-" for times in (phase.stalls, phase.hooks, phase.exits))
        print(row(phase.name, f"{end - phase.began:.0f} s", *counts, *longest))
    for phase in phases:
        for failure, times in Counter(phase.failures).most_common(3):
            print(f"{phase.name}: {times} x {failure}")
    work = Counter(ok for instance in fleet.instances for ok, _ in instance.work())
    print(f"long-running work: {work[True]} writes acknowledged, {work[False]} failed", *fleet.problems, sep="\n")


@pytest.fixture
def cpu(tmp_path_factory, worker_id):
    """A semaphore among concurrent runs. Starting pods takes one core, and waiting for their exit takes none."""
    base = tmp_path_factory.getbasetemp()
    directory = base if worker_id == "master" else base.parent

    def try_lock(file):
        with suppress(BlockingIOError):
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        return False

    @contextmanager
    def reserve(*, alone=False):
        with ExitStack() as stack:
            cores = [stack.enter_context((directory / f"cpu{n}.lock").open("w")) for n in os.sched_getaffinity(0)]
            with (directory / "queue.lock").open("w") as queue:
                fcntl.flock(queue, fcntl.LOCK_EX)
                assert holds_within(3600, lambda: (all if alone else any)(map(try_lock, cores)))
            yield

    return reserve


@contextmanager
def service(root, template, lock):
    """Starts the instances, and at the end reads every acknowledged write."""
    print(f"\nseed {SEED}, logs in {root}")
    with closing(Fleet(root, template)) as fleet:
        workload = Workload(fleet)
        try:
            with lock:
                fleet.add(template.deployment["replicas"])
            assert_members_are_the_instances(fleet)
            with workload.writing():
                yield workload
            begin(fleet, "read all")
            workload.assert_stored(workload.acknowledged())
            assert_members_are_the_instances(fleet)
        finally:
            report(fleet)


def assert_survives(workload, scenario, lock):
    before = len(workload.acknowledged())
    with lock:
        scenario(workload.fleet, random.Random(f"{SEED} {scenario.__name__}"))
    assert_members_are_the_instances(workload.fleet)
    assert len(workload.acknowledged()) > before
    # A sample shows which scenario lost a partition.
    workload.assert_stored(random.choices(workload.acknowledged(), k=200))


# The longest runs come first.
def test_an_upgrade_and_its_rollback(tmp_path):
    source, library = (pod_images.released(RELEASE, part) for part in ("source", "library"))
    old = Template(pod_images.shell(tmp_path / "old", source, library), source=source)
    new = Template(pod_images.shell(tmp_path / "new"))

    def upgrade_and_roll_back(fleet, chance):
        for name, template, version in ("upgrade", new, distkv.__version__), ("rollback", old, RELEASE_VERSION):
            # A rollback restores the pod template, and keeps the Deployment's pace.
            fleet.template = template
            rolling(fleet, chance, name, new.deployment["minReadySeconds"])
            assert all(f"library {version}\n" in instance.log.read_text() for instance in fleet.running)

    with service(tmp_path, old, nullcontext()) as workload:
        assert_survives(workload, upgrade_and_roll_back, nullcontext())


def test_bulk_data_with_clean_exits_and_crashes(tmp_path, cpu):
    with service(tmp_path, Template(pod_images.example(), hook=False), cpu()) as workload:
        with cpu():
            begin(workload.fleet, "load")
            workload.load()
        for scenario in chosen("deploys,blue_green,scale,kill,crash_loop"):
            assert_survives(workload, scenario, cpu())


@pytest.mark.parametrize(
    ("host", "stop"),
    [
        *product(["spring", "celery", "uvicorn", "gunicorn", "gunicorn_without_preload"], ["sigterm", "hook"]),
        ("shell", "hook"),
    ],
)
def test_a_busy_service(host, stop, tmp_path, cpu):
    with cpu():
        image = getattr(pod_images, host)(tmp_path / "image")
    with service(tmp_path, Template(image, hook=stop == "hook"), cpu()) as workload:
        for scenario in chosen("rolling,blue_green,scale_in,delete_all"):
            # When all pods are deleted, a replacement must start within drain_timeout.
            assert_survives(workload, scenario, cpu(alone=scenario is delete_all))
