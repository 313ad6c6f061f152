"""Takes three instances with much data, the README's settings and steady writes through each kind of deploy.

The arguments are the sizes in MiB. It fails if an acknowledged write is lost, or if `health` does not pass at rest.
The archive is a directory, because an S3 server on the same cores takes more CPU time than the three instances.
"""

import os
import re
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import distkv
from instances import Service, until

MIB = 1 << 20
VALUE_BYTES = 8192
BATCH = 256
MEMORY_LIMIT_MIB = 512
# The longest that a phase may take, and the grace period of the example Deployment.
PHASE_SECONDS = 1800
GRACE_SECONDS = 60
# Longer than the interval of the archive.
QUIET_SECONDS = 12


class Deployment:
    """Starts and stops the instances of a service, and keeps writing to those that are ready."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.secret = str(service.root / "secret")
        service.succeed("secret", "new", self.secret)
        self.numbers = count()
        self.ready: list[int] = []
        self.acknowledged: list[str] = []
        self.bulk_keys = 0
        self.longest_lag = 0.0
        self.longest_stall = 0.0
        self.peak_mib = 0
        self.part_bytes: dict[str, int] = {}
        self.stopped = threading.Event()

    def connect(self) -> distkv.Client:
        """A client of the instances that are ready."""
        return distkv.connect([self.service.join[n] for n in self.ready], secret_file=self.secret, timeout=60)

    def add(self, instances: int) -> None:
        """Starts instances, and waits for their probes."""
        new = [next(self.numbers) for _ in range(instances)]
        peers = ",".join(self.service.join[n] for n in [*self.service.processes, *new])
        self.service.launch(new, join=None, ephemeral=None, peers=peers, secret_file=self.secret)
        self.wait_until_ready(new)
        self.ready = [*self.ready, *new]

    def wait_until_ready(self, numbers: Iterable[int]) -> None:
        """Polls the readiness probes."""
        for n in numbers:
            until(lambda n=n: self.service.get(n, "/servez"), PHASE_SECONDS)  # type: ignore[misc]

    def terminate(self, numbers: list[int]) -> float:
        """Stops instances and deletes their disks. Returns the seconds until the last has exited."""
        began = time.monotonic()
        processes = [self.service.processes[n] for n in numbers]
        for process in processes:
            process.send_signal(signal.SIGTERM)
        statuses = [process.wait(GRACE_SECONDS) for process in processes]
        seconds = time.monotonic() - began
        self.ready = [n for n in self.ready if n not in numbers]
        self.service.lose(numbers)
        if any(statuses):
            raise ChildProcessError(self.service.log()[-3000:])
        return seconds

    def fill(self, mib: int) -> None:
        """Writes random values."""
        self.bulk_keys = mib * MIB // VALUE_BYTES // BATCH * BATCH
        with self.connect() as db:
            for start in range(0, self.bulk_keys, BATCH):
                batch = {f"bulk/{n:08}": os.urandom(VALUE_BYTES) for n in range(start, start + BATCH)}
                db.put_many(batch, by_partition=True)

    def write(self) -> None:
        """Writes 50 new keys a second."""
        keys, last = (f"write/{n}" for n in count()), time.monotonic()
        while not self.stopped.wait(0.2):
            endpoints = self.ready
            if not endpoints:
                continue
            with suppress(distkv.Error), self.connect() as db:
                while self.ready is endpoints and not self.stopped.wait(0.02):
                    db.put(key := next(keys), key, timeout=5)
                    self.acknowledged.append(key)
                    self.longest_stall = max(self.longest_stall, time.monotonic() - last)
                    last = time.monotonic()

    def uploaded(self) -> int:
        """The bytes of all parts that the archive has had at any call."""
        for part in Path(self.service.archive, "parts").glob("[0-9]*"):
            if part.name not in self.part_bytes:
                with suppress(FileNotFoundError):
                    self.part_bytes[part.name] = part.stat().st_size
        return sum(list(self.part_bytes.values()))

    def sample(self) -> None:
        """Notes the archive's lag and uploads, and the peak memory."""
        while not self.stopped.wait(1):
            with suppress(OSError, RuntimeError):
                self.uploaded()
                lag = time.time() - self.service.archived_until()
                self.longest_lag = max(self.longest_lag, lag if lag < float("inf") else 0)
                for process in self.service.processes.values():
                    peaks = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
                    self.peak_mib = max([self.peak_mib, *(int(kib) // 1024 for kib in peaks)])

    def is_at_rest(self) -> bool:
        """Whether `health` passes. Splits may still be running."""
        # The instances may begin a recovery meanwhile, which ends the connection.
        with suppress(distkv.Error), self.connect() as db:
            return bool(db.health())
        return False

    def wait_for_compaction(self) -> None:
        """Waits until no base or merge is being uploaded, which would count for the next phase."""
        while True:
            before = self.uploaded()
            time.sleep(QUIET_SECONDS)
            if self.uploaded() - before < MIB:
                return

    def check(self) -> None:
        """Exits unless the service has all acknowledged writes."""
        expected = set(self.acknowledged)
        with self.connect() as db:
            lost = expected - {key.decode() for key, _ in db.scan(prefix="write/")}
            missing = self.bulk_keys - db.count(prefix="bulk/")
        if lost or missing:
            sys.exit(f"{len(lost)} acknowledged writes and {missing} other keys are lost")

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        """Waits for the service to come to rest afterwards, checks its data, and prints the figures."""
        began, uploaded = time.monotonic(), self.uploaded()
        self.longest_lag = self.longest_stall = self.peak_mib = 0
        yield
        until(self.is_at_rest, PHASE_SECONDS)
        seconds = time.monotonic() - began
        self.service.wait_until_archived()
        self.wait_for_compaction()
        self.check()
        share = (self.uploaded() - uploaded) / (self.bulk_keys * VALUE_BYTES)
        print(
            f"{name}: {seconds:.0f} s, uploaded {share:.2%} of the store, lag up to {self.longest_lag:.1f} s,"
            f" longest pause of writes {self.longest_stall:.1f} s,"
            f" peak memory {self.peak_mib / MEMORY_LIMIT_MIB:.2f} times the limit",
            flush=True,
        )


def roll(deployment: Deployment) -> list[float]:
    """As Kubernetes, starts the next instance while the old one is stopping. Returns the seconds of each stop."""
    deployment.add(1)
    stops = []
    with ThreadPoolExecutor() as pool:
        for position, old in enumerate(deployment.ready[:3]):
            stopping = pool.submit(deployment.terminate, [old])
            if position < 2:
                deployment.add(1)
            stops.append(stopping.result())
    return stops


def run(mib: int) -> None:
    """Runs all phases."""
    print(f"{mib} MiB. Targets: a stop under 10 s, a lag under 30 s, 1.5 times the memory limit, 5% for a rollout")
    with (
        tempfile.TemporaryDirectory() as root,
        Service(Path(root), size=12, archive=f"{root}/archive", serve=True) as service,
        ThreadPoolExecutor() as pool,
    ):
        service.create_archive()
        deployment = Deployment(service)
        deployment.add(3)
        background = [pool.submit(deployment.write), pool.submit(deployment.sample)]
        try:
            with deployment.phase("load"):
                deployment.fill(mib)
            with deployment.phase("rolling update"):
                print("stops:", ", ".join(f"{seconds:.1f} s" for seconds in roll(deployment)))
            with deployment.phase("blue-green"):
                blue = deployment.ready
                deployment.add(3)
                print(f"stop: {deployment.terminate(blue):.1f} s")
            with deployment.phase("scaling to zero and back"):
                print(f"stop: {deployment.terminate(deployment.ready):.1f} s", flush=True)
                deployment.add(3)
        finally:
            deployment.stopped.set()
        for task in background:
            task.result()
        print(f"all {len(deployment.acknowledged)} acknowledged writes were kept")


if __name__ == "__main__":
    for size in sys.argv[1:]:
        run(int(size))
