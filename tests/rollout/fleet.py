"""An orchestrator and load balancer for gunicorn instances. It knows only a readiness probe, SIGTERM and SIGKILL."""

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
from pathlib import Path

HERE = Path(__file__).parent
NAME = "peers.rollout.test"
WORKERS = 3
GRACE_SECONDS = 30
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
    exits: list[float] = field(default_factory=list)


@dataclass(eq=False)
class Instance:
    """A gunicorn master and its workers, which are one process group."""

    host: str
    disk: Path
    process: subprocess.Popen[bytes]
    ready: bool = False
    stopping: bool = False
    killed: bool = False
    gone: bool = False
    terminated: tuple[float, Phase] | None = None
    unaccepted: set[HTTPConnection] = field(default_factory=set)


class RequestError(Exception):
    """A request failed."""


class KilledError(RequestError):
    """A request was in flight to an instance that got SIGKILL."""


class Fleet:
    """Instances that differ only in their loopback address and directory. `request` may be called from any thread."""

    def __init__(self, root: Path, settings: str, flags: Sequence[str]) -> None:
        self.instances: list[Instance] = []
        self.phases = [Phase("start")]
        self.problems: list[str] = []
        self._root, self._settings, self._flags = root, settings, flags
        self._closed = False
        self._lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        self._network = f"127.{random.randrange(100, 200)}"
        with ExitStack() as stack:
            listeners = [stack.enter_context(socket.create_server((f"{self._network}.255.1", 0))) for _ in range(3)]
            self.node_port, self._probe_port, self._web_port = (each.getsockname()[1] for each in listeners)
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
        high, low = divmod(len(self.instances), 250)
        host = f"{self._network}.{high}.{low + 1}"
        disk = self._root / host
        disk.mkdir()
        environment = os.environ | {
            "LOCATION": f"distkv://{disk}?listen={host}:{self.node_port}&http_listen={host}:{self._probe_port}"
            f"&join={NAME}:{self.node_port}&{self._settings}",
            "LD_PRELOAD": str(self._root / "resolver.so"),
            "ROLLOUT_NAME": NAME,
            "ROLLOUT_RECORDS": str(self._root / "records"),
        }
        flags = [f"--bind={host}:{self._web_port}", f"--workers={WORKERS}", "--no-control-socket", *self._flags]
        command = [sys.executable, "-m", "gunicorn", *flags, "rollout_service:app"]
        with (self._root / f"{host}.log").open("a") as log:
            process = subprocess.Popen(command, env=environment, cwd=HERE, stdout=log, stderr=log, process_group=0)
        instance = Instance(host, disk, process)
        self.instances.append(instance)
        self._publish_records()
        self.log(f"{host} started")
        for watch in self._probe, self._supervise:
            self._threads.append(threading.Thread(target=watch, args=(instance,)))
            self._threads[-1].start()
        return instance

    def add(self, count: int) -> None:
        """Starts instances together, and waits until their probes pass."""
        new = [self.start() for _ in range(count)]
        passed = holds_within(180, lambda: self.problems or all(instance.ready for instance in new))
        assert not self.problems, self.problems
        assert passed, f"not ready: {[instance.host for instance in new if not instance.ready]}"

    def terminate(self, instances: Sequence[Instance]) -> None:
        """Stops sending requests to the instances and sends SIGTERM. It does not wait for their exit."""
        with self._lock:
            for instance in instances:
                instance.stopping = True
        # gunicorn resets the connections that no worker has accepted yet.
        holds_within(1, lambda: not any(instance.unaccepted for instance in instances))
        for instance in instances:
            self.log(f"{instance.host} SIGTERM")
            instance.terminated = time.monotonic(), self.phases[-1]
            instance.process.terminate()

    def kill(self, instance: Instance) -> None:
        """Sends SIGKILL to all processes of the instance."""
        self.log(f"{instance.host} SIGKILL")
        instance.stopping = instance.killed = True
        with suppress(ProcessLookupError):
            os.killpg(instance.process.pid, signal.SIGKILL)

    def wait_for_exits(self) -> None:
        """Waits until the stopped instances and their disks are gone."""
        assert holds_within(GRACE_SECONDS + 30, lambda: all(each.gone for each in self.instances if each.stopping))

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
            connection = HTTPConnection(instance.host, self._web_port, timeout=60)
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

    def _probe(self, instance: Instance) -> None:
        while not instance.stopping:
            with closing(HTTPConnection(instance.host, self._probe_port, timeout=5)) as connection:
                try:
                    connection.request("GET", "/servez")
                    with connection.getresponse() as response:
                        ready = response.status == 200
                except (OSError, HTTPException):
                    ready = False
            if ready != instance.ready:
                self.log(f"{instance.host} {'ready' if ready else 'not ready'}")
                instance.ready = ready
            time.sleep(PROBE_SECONDS)

    def _supervise(self, instance: Instance) -> None:
        while (status := instance.process.poll()) is None:
            overdue = instance.terminated and time.monotonic() > instance.terminated[0] + GRACE_SECONDS
            if (overdue or self._closed or not threading.main_thread().is_alive()) and not instance.killed:
                self.kill(instance)
            time.sleep(0.05)
        if instance.terminated:
            since, phase = instance.terminated
            phase.exits.append(time.monotonic() - since)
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
