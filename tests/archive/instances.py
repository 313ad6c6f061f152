"""The instances of a service with an archive, as processes on loopback addresses of their own."""

import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import TypeVar

import distkv
from proxy import Proxy

T = TypeVar("T")
PROGRAM = Path(__file__).parents[2] / "dist/bin/distkv"


def until(condition: Callable[[], T], seconds: float = 120) -> T:
    """Polls until the result is true."""
    deadline = time.monotonic() + seconds
    while True:
        with suppress(distkv.UnavailableError, distkv.TimeoutError):
            if result := condition():
                return result
        if time.monotonic() > deadline:
            message = f"the condition did not come true within {seconds} s"
            raise TimeoutError(message)
        time.sleep(0.05)


class Service(ExitStack):
    """`size` instances that list each other. They run `bank.py`, or `distkv serve`.

    Unless they are given an `archive`, they get a new one.
    """

    def __init__(self, root: Path, *, size: int = 3, archive: str | None = None, serve: bool = False) -> None:
        super().__init__()
        root.mkdir(exist_ok=True)
        self.root, self.size, self.serve = root, size, serve
        self.proxy = self.enter_context(Proxy())
        self.environment = os.environ | {"AWS_ENDPOINT_URL": self.proxy.url}
        self.archive = archive or f"s3://bucket/{uuid.uuid4().hex}"
        self.journal = root / "journal"
        self.journal.touch()
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.callback(lambda: self.lose(self.processes))
        self.network = f"127.{int(uuid.uuid4()) % 250 + 1}.{int(uuid.uuid4()) % 250}"
        with socket.create_server((self.ip(0), 0)) as one, socket.create_server((self.ip(0), 0)) as other:
            self.port, self.http_port = one.getsockname()[1], other.getsockname()[1]
        self.join = [f"{self.ip(n)}:{self.port}" for n in range(size)]
        if archive is None:
            self.create_archive()

    def cli(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Runs a command with the instances' environment."""
        command = [str(PROGRAM), *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, env=self.environment, check=False)

    def succeed(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Runs a command that must not fail."""
        done = self.cli(*arguments)
        if done.returncode:
            raise ChildProcessError(done.stderr)
        return done

    def create_archive(self) -> subprocess.CompletedProcess[str]:
        """Runs `distkv archive create`."""
        return self.succeed("archive", "create", self.archive, "--cluster-name=shop")

    def archived_keys(self) -> int:
        """Verifies the archive's latest state, and counts its keys."""
        return int(json.loads(self.succeed("verify", self.archive, "--json").stdout)["keys"])

    def ip(self, n: int) -> str:
        """The address of an instance."""
        return f"{self.network}.{n + 1}"

    def dir(self, n: int) -> Path:
        """Its data directory."""
        return self.root / f"n{n}"

    def log(self) -> str:
        """The output of all instances so far."""
        return "".join(path.read_text() for path in sorted(self.root.glob("*.log")))

    def launch(self, numbers: Iterable[int] | None = None, **overrides: object) -> None:
        """Starts instances, by default all."""
        for n in range(self.size) if numbers is None else numbers:
            settings = {
                "listen": self.join[n],
                "http_listen": f"{self.ip(n)}:{self.http_port}",
                "join": ",".join(self.join),
                "bootstrap_expect": min(3, self.size),
                "cluster_name": "shop",
                "ephemeral": True,
                "archive": self.archive,
            } | overrides
            flags = [f"--{name.replace('_', '-')}={value}" for name, value in settings.items() if value is not None]
            bank = [
                sys.executable,
                Path(__file__).with_name("bank.py"),
                self.dir(n),
                json.dumps(settings),
                self.journal,
            ]
            serve = [PROGRAM, "serve", "--data-dir", self.dir(n), *(it.replace("=True", "=true") for it in flags)]
            with (self.root / f"n{n}.log").open("a") as log:
                command = list(map(str, serve if self.serve else bank))
                self.processes[n] = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)

    def get(self, n: int, path: str) -> str | None:
        """The body of a successful response from an instance's HTTP port."""
        with suppress(OSError, HTTPException), closing(HTTPConnection(self.ip(n), self.http_port, timeout=5)) as http:
            http.request("GET", path)
            response = http.getresponse()
            return response.read().decode() if response.status < 300 else None
        return None

    def wait_until_ready(self) -> None:
        """Waits for the probes of all instances, and fails if one exits."""

        def is_ready(n: int) -> bool:
            if self.processes[n].poll() is not None:
                raise ChildProcessError(self.log()[-3000:])
            return self.get(n, "/servez") is not None

        until(lambda: all(map(is_ready, self.processes)), 180)

    def start(self, **overrides: object) -> None:
        """Starts all instances, and waits until they are ready."""
        self.launch(**overrides)  # type: ignore[arg-type]
        self.wait_until_ready()

    def connect(self) -> distkv.Client:
        """A thin client."""
        return distkv.connect(self.join, timeout=30)

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to all instances."""
        for process in self.processes.values():
            process.send_signal(number)

    def stop(self) -> list[int]:
        """Scales to zero, with the usual grace period. Returns the exit statuses."""
        self.signal(signal.SIGTERM)
        statuses = [process.wait(30) for process in self.processes.values()]
        self.lose(self.processes)
        return statuses

    def lose(self, numbers: Iterable[int], *, keep_disks: bool = False) -> None:
        """Kills instances at once, and deletes their disks."""
        lost = {n: self.processes.pop(n) for n in list(numbers)}
        for process in lost.values():
            process.kill()
        for n, process in lost.items():
            process.wait()
            if not keep_disks:
                shutil.rmtree(self.dir(n), ignore_errors=True)

    def archived_until(self) -> float:
        """The time before which the archive has all acknowledged writes, according to the reported lag."""
        asked = time.time()
        metrics = "".join(self.get(n, "/metrics") or "" for n in self.processes)
        lags = re.findall(r"^distkv_archive_lag_seconds (\S+)", metrics, re.MULTILINE)
        return asked - min(map(float, lags), default=float("inf"))

    def wait_until_archived(self) -> None:
        """Waits until the archive has all that was acknowledged before the call."""
        now = time.time()
        until(lambda: self.archived_until() > now)

    def acknowledged(self, before: float = float("inf")) -> dict[str, float]:
        """The keys in the journal, with their times."""
        lines = map(str.split, self.journal.read_text().split("\n")[:-1])
        return {key: float(at) for at, key in itertools.filterfalse(lambda it: float(it[0]) >= before, lines)}
