"""An orchestrator and load balancer. It knows only probes, the preStop hook, SIGTERM and SIGKILL."""

import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from datetime import datetime
from http.client import HTTPConnection, HTTPException
from ipaddress import IPv4Address
from pathlib import Path

from pod_template import HERE, PROGRAM, SERVICES, Template

MACHINES = ("machine-a", "machine-b", "machine-c")
PROBE_SECONDS = 0.25


def holds_within(seconds: float, condition: Callable[[], object]) -> bool:
    """Polls until the condition holds or the time is over."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


@dataclass
class Phase:
    """The results of the requests and terminations that began in one part of the test. Times are in seconds."""

    name: str
    began: float = field(default_factory=time.monotonic)
    failures: list[str] = field(default_factory=list)
    killed_requests: list[str] = field(default_factory=list)
    stalls: list[float] = field(default_factory=list)
    hooks: list[float] = field(default_factory=list)
    exits: list[float] = field(default_factory=list)


@dataclass(eq=False)
class Instance:
    """A pod, which is one process group."""

    host: str
    machine: str
    revision: int
    template: Template
    disk: Path
    environment: dict[str, str]
    process: subprocess.Popen[bytes]
    ready: bool = False
    stopping: bool = False
    killed: bool = False
    gone: bool = False
    terminated: tuple[float, Phase] | None = None
    unaccepted: set[HTTPConnection] = field(default_factory=set)

    @property
    def log(self) -> Path:
        """The output of the service and the hook."""
        return self.disk.with_name(f"{self.host}.log")

    def work(self) -> list[tuple[bool, str]]:
        """For each write of the long-running work, whether it was acknowledged, and its key."""
        *lines, _ = Path(self.environment["JOURNAL"]).read_text().split("\n")
        return [(outcome == "ok", key) for outcome, key in map(str.split, lines)]


class RequestError(Exception):
    """A request failed."""


class KilledError(RequestError):
    """A request was in flight to an instance that got SIGKILL."""


class Fleet:
    """Instances that each have a loopback address and a directory. `request` may be called from any thread."""

    def __init__(self, root: Path, template: Template) -> None:
        self.instances: list[Instance] = []
        self.phases = [Phase("start")]
        self.problems: list[str] = []
        self.template = template
        self.revision = 0
        self._root = root
        self._closed = False
        self._lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        self._network = IPv4Address(f"127.{random.randrange(100, 200)}.{random.randrange(256)}.1")
        with ExitStack() as stack:
            self.ports: dict[str, int] = {
                name: stack.enter_context(socket.create_server((str(self._network), 0))).getsockname()[1]
                for name in template.ports
            }
        for name in "archive", "backups", "secret":
            (root / name).mkdir()
        self.tls = {"secret_file": str(root / "secret/shop")}
        command = [str(PROGRAM), "secret", "new", self.tls["secret_file"]]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=120)
        compiler = ["cc", "-shared", "-fPIC", "-o", str(root / "resolver.so"), str(HERE / "resolver.c"), "-ldl"]
        subprocess.run(compiler, check=True, timeout=120)

    @property
    def running(self) -> list[Instance]:
        """The instances that were not told to stop, oldest first."""
        return [instance for instance in self.instances if not instance.stopping]

    def log(self, event: str) -> None:
        """Appends to `events.log`."""
        with (self._root / "events.log").open("a") as log:
            log.write(f"{datetime.now().isoformat(' ', 'milliseconds')} {event}\n")

    def start(self) -> Instance:
        """Starts an instance with a new address and an empty disk."""
        host, template = str(self._network + len(self.instances)), self.template
        settings = template.settings()
        # Each revision is spread over the machines by itself.
        taken = [instance.machine for instance in self.running if instance.revision == self.revision]
        machine = min(MACHINES, key=taken.count)
        disk, journal = self._root / host, self._root / f"{host}.journal"
        disk.mkdir()
        journal.touch()
        environment = {name: value for name, value in os.environ.items() if not name.startswith("DISTKV_")}
        for name, value in template.environment(host, machine).items():
            environment[name] = template.localize(value, host, self.ports, disk)
        environment |= {
            "PATH": f"{Path(sys.executable).parent}:{PROGRAM.parent}:{os.environ['PATH']}",
            "PYTHONDONTWRITEBYTECODE": "",  # or each pod would compile its framework again
            "PYTHONPATH": str(SERVICES),
            "JOURNAL": str(journal),
            "POD_IP": host,  # the services name their keys and queues by it
            "LD_PRELOAD": str(self._root / "resolver.so"),
            "ROLLOUT_NAME": settings["peers"].partition(":")[0],
            "ROLLOUT_RECORDS": str(self._root / "records"),
        }
        command = [template.localize(word, host, self.ports, disk) for word in template.image.command]
        with (self._root / f"{host}.log").open("a") as log:
            process = subprocess.Popen(
                command, env=environment, cwd=disk, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0
            )
        instance = Instance(host, machine, self.revision, template, disk, environment, process)
        self.instances.append(instance)
        self._publish_records()
        self.log(f"{host} started on {machine}")
        for watch in self._probe, self._supervise:
            self._threads.append(threading.Thread(target=watch, args=(instance,)))
            self._threads[-1].start()
        return instance

    def add(self, count: int) -> None:
        """Starts instances together, and waits until they are ready."""
        new = [self.start() for _ in range(count)]
        passed = holds_within(180, lambda: self.problems or all(instance.ready for instance in new))
        assert not self.problems, self.problems
        assert passed, f"not ready: {[instance.host for instance in new if not instance.ready]}"

    def terminate(self, instances: Sequence[Instance]) -> None:
        """Stops sending requests to the instances and begins their grace period. It does not wait for their exit."""
        with self._lock:
            for instance in instances:
                instance.stopping = True
        # gunicorn resets the connections that no worker has accepted yet.
        holds_within(1, lambda: not any(instance.unaccepted for instance in instances))
        for instance in instances:
            self.log(f"{instance.host} terminating")
            instance.terminated = time.monotonic(), self.phases[-1]

    def kill(self, instance: Instance) -> None:
        """Sends SIGKILL to all processes of the instance."""
        self.log(f"{instance.host} SIGKILL")
        instance.stopping = instance.killed = True
        with suppress(ProcessLookupError):
            os.killpg(instance.process.pid, signal.SIGKILL)

    def wait_for_exits(self) -> None:
        """Waits until the stopped instances and their disks are gone."""
        grace = max(instance.template.grace for instance in self.instances)
        assert holds_within(grace + 30, lambda: all(each.gone for each in self.instances if each.stopping))

    def close(self) -> None:
        """Kills all instances. Their logs stay."""
        # The supervising threads do it, because a second Ctrl-C could interrupt this one.
        self._closed = True
        for thread in self._threads:
            thread.join()

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Sends a request to one ready instance, without a retry."""
        with self._lock:
            if not (ready := [instance for instance in self.running if instance.ready]):
                raise RequestError("no instance is ready")
            instance = random.choice(ready)
            connection = HTTPConnection(instance.host, self.ports["web"], timeout=60)
            instance.unaccepted.add(connection)
        try:
            connection.request(method, path, body)
            with connection.getresponse() as response:
                instance.unaccepted.discard(connection)
                answer = response.read()
        except (OSError, HTTPException) as error:
            raise (KilledError if instance.killed else RequestError)(f"{instance.host}: {error!r}") from None
        finally:
            instance.unaccepted.discard(connection)
            connection.close()
        if not answer.startswith(b"ok "):
            raise RequestError(f"{instance.host}: {answer.decode()}")
        return answer.removeprefix(b"ok ")

    def _publish_records(self) -> None:
        """Lists unready and terminating instances too, like a Service with `publishNotReadyAddresses`."""
        with self._lock:
            hosts = [instance.host for instance in self.instances if instance.process.returncode is None]
            random.shuffle(hosts)
            draft = self._root / "records.new"
            draft.write_text("\n".join(hosts))
            draft.replace(self._root / "records")

    def _passes(self, instance: Instance, probe: str) -> bool:
        target = instance.template.container[probe]["httpGet"]
        with closing(HTTPConnection(instance.host, self.ports[target["port"]], timeout=5)) as connection:
            try:
                connection.request("GET", target["path"])
                with connection.getresponse() as response:
                    return response.status == 200
            except (OSError, HTTPException):
                return False

    def _probe(self, instance: Instance) -> None:
        """Waits for the start, begins the long-running work, and then follows the readiness probe."""
        template = instance.template

        def wait_for(condition: Callable[[], object]) -> bool:
            while not instance.stopping and not condition():
                time.sleep(PROBE_SECONDS)
            return not instance.stopping

        with closing(HTTPConnection(instance.host, self.ports["web"], timeout=60)) as work:
            if template.image.web and wait_for(lambda: self._passes(instance, "startupProbe")) and template.image.busy:
                work.request("GET", "/work")
            if template.image.busy:
                wait_for(instance.work)
            while not instance.stopping:
                if (ready := self._passes(instance, "readinessProbe")) != instance.ready:
                    self.log(f"{instance.host} {'ready' if ready else 'not ready'}")
                    instance.ready = ready
                time.sleep(template.container["readinessProbe"]["periodSeconds"] if ready else PROBE_SECONDS)
            while instance.process.returncode is None:
                time.sleep(PROBE_SECONDS)

    def _wait(self, instance: Instance, condition: Callable[[], object] = lambda: False) -> None:
        """Waits for the condition or the instance's exit, and sends SIGKILL when that is due."""
        while instance.process.poll() is None and not condition():
            overdue = instance.terminated and time.monotonic() > instance.terminated[0] + instance.template.grace
            if (overdue or self._closed or not threading.main_thread().is_alive()) and not instance.killed:
                self.kill(instance)
            time.sleep(0.1)

    def _run_hook(self, instance: Instance) -> None:
        template = instance.template
        with instance.log.open("a") as log:
            hook = subprocess.Popen(
                [template.localize(word, instance.host, self.ports, instance.disk) for word in template.hook],
                env=instance.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=instance.process.pid,
            )
        self._wait(instance, lambda: hook.poll() is not None)
        hook.kill()
        if status := hook.wait():
            self.problems.append(f"the hook of {instance.host} exited with {status}")
        self.log(f"{instance.host} hook exited with {status}")

    def _stop(self, instance: Instance, since: float, phase: Phase) -> None:
        if instance.template.hook:
            self._run_hook(instance)
            phase.hooks.append(time.monotonic() - since)
        self.log(f"{instance.host} SIGTERM")
        signalled, written = time.monotonic(), len(instance.work())
        instance.process.terminate()
        self._wait(instance)
        phase.exits.append(time.monotonic() - since)
        if (image := instance.template.image).busy:
            if not instance.killed and time.monotonic() - signalled < image.kills_workers_after:
                self.problems.append(f"{instance.host} did not wait for its work")
            idle = time.time() - os.path.getmtime(instance.environment["JOURNAL"])
            if idle > 20 or not any(acknowledged for acknowledged, _ in instance.work()[written:][-2:]):
                self.problems.append(f"{instance.host} did not write until SIGKILL")

    def _supervise(self, instance: Instance) -> None:
        self._wait(instance, lambda: instance.terminated)
        if instance.terminated and instance.process.returncode is None:
            self._stop(instance, *instance.terminated)
        status = instance.process.returncode
        if not instance.killed and (status != 0 or not instance.stopping):
            self.problems.append(f"{instance.host} exited with {status}")
        instance.stopping = True
        # As in a container, no process outlives the first.
        with suppress(ProcessLookupError):
            os.killpg(instance.process.pid, signal.SIGKILL)
        self._publish_records()

        def deleted() -> bool:
            shutil.rmtree(instance.disk, ignore_errors=True)
            return not instance.disk.exists()

        instance.gone = holds_within(10, deleted)
        self.log(f"{instance.host} exited with {status}")
