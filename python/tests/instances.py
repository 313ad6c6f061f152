"""The instances of a service, in this process or as `distkv serve`, each on a loopback address of its own."""

import os
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import distkv
import pytest

DATA = {f"key {n}".encode(): b"value" for n in range(64)}


def until(condition, seconds=60):
    deadline = time.monotonic() + seconds
    while True:
        with suppress(distkv.UnavailableError, distkv.TimeoutError):
            if result := condition():
                return result
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.05)


def together(function, items):
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(function, items))


def is_whole(db):
    return dict(db.scan(prefix="key ", timeout=30)) == DATA


def replicas(db):
    return sorted(member.replicas for member in db.members())


class Instances(ExitStack):
    def __init__(self, root):
        super().__init__()
        self.root, self.env = root, dict(os.environ)
        with socket.create_server((self.ip(0), 0)) as free:
            self.port = free.getsockname()[1]
        self.name = f"service.test:{self.port}"

    def ip(self, n):
        return f"127.{100 + os.getpid() // 256 % 100}.{os.getpid() % 256}.{n + 1}"

    def address(self, n):
        return f"{self.ip(n)}:{self.port}"

    def dir(self, n):
        return self.root / f"n{n}"

    def settings(self, n):
        join = [self.address(other) for other in range(max(3, n))]
        return {"listen": self.address(n), "join": join, "bootstrap_expect": 3, "partitions": 4}

    def node(self, n, **settings):
        return self.enter_context(distkv.Node(self.dir(n), **(self.settings(n) | settings)))

    def shared(self, n, **settings):
        return self.enter_context(distkv.open(self.dir(n), shared=True, **(self.settings(n) | settings)))

    def three(self, **settings):
        nodes = together(lambda n: self.node(n, **settings), range(3))
        nodes[0].client().put_many(DATA, by_partition=True, timeout=30)
        until(nodes[0].client().health)
        return nodes

    def run(self, *arguments, env=None):
        command = [sys.executable, "-m", "distkv", *map(str, arguments)]
        process = self.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=env or self.env))
        self.callback(process.send_signal, signal.SIGKILL)
        return process

    def serve(self, n, *flags, disk=None, records="records"):
        env = self.env | {"ROLLOUT_RECORDS": str(self.root / records)}
        directory = self.dir(n if disk is None else disk)
        return self.run("serve", "--listen", self.address(n), "--data-dir", directory, *flags, env=env)

    def publish(self, numbers, records="records"):
        """Sets the addresses of `name` for the processes that `serve` and `run` start."""
        if "ROLLOUT_NAME" not in self.env:
            source, library = Path(__file__).parents[2] / "tests/rollout/resolver.c", self.root / "resolver.so"
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
            self.env |= {"LD_PRELOAD": str(library), "ROLLOUT_NAME": "service.test"}
            self.env["ROLLOUT_RECORDS"] = str(self.root / "records")
        (self.root / "next").write_text("".join(f"{self.ip(n)}\n" for n in numbers))
        (self.root / "next").rename(self.root / records)


def cluster_of(process):
    """Waits for the ready line."""
    return process.stdout.readline().split("cluster=")[1].strip()


@pytest.fixture
def service(tmp_path):
    with Instances(tmp_path) as instances:
        yield instances
