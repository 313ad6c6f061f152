"""Clusters of `distkv serve` processes of any version."""

import base64
import json
import random
import signal
import socket
from contextlib import ExitStack
from pathlib import Path

from processes import TIMEOUT, run, spawn, wait_until

# The `format` in identity.json: of a cluster that the previous release can still open, and of one that it cannot.
ROLLING_FORMAT, FULL_STOP_FORMAT = 19, 20

# A key, its value and its revision.
Row = tuple[bytes, bytes, int]


def parse_rows(text: str) -> list[Row]:
    """Parses the output of `distkv scan --json`."""

    def field(row: dict[str, str], name: str) -> bytes:
        return row[name].encode() if name in row else base64.b64decode(row[f"{name}_base64"])

    rows = (json.loads(line) for line in text.split("\n") if line)
    return [(field(row, "key"), field(row, "value"), row["revision"]) for row in rows]


def free_address() -> str:
    """Returns a free loopback address. On 127.0.0.1, an outgoing connection could take the port during a restart."""
    host = f"127.78.{random.randrange(256)}.{random.randrange(1, 255)}"
    with socket.socket() as listener:
        listener.bind((host, 0))
        return f"{host}:{listener.getsockname()[1]}"


def certificates(binary: Path, directory: Path, address: str = "127.0.0.1") -> Path:
    """Creates the TLS directories `node`, `root` and `alice` in `directory`, and returns it."""
    directory.mkdir()
    run(binary, "certs", "ca", "ca", cwd=directory)
    host = address.partition(":")[0]
    for kind, name, out in [("node", host, "node"), ("client", "root", "root"), ("client", "alice", "alice")]:
        run(binary, "certs", kind, name, "--ca=ca", f"--out={out}", cwd=directory)
    return directory


class Node:
    """A data directory, an address, and the process that currently uses them."""

    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.directory = directory
        self.address = free_address()
        self.log = directory.with_suffix(".log")
        self.cleanup = cleanup
        self.client_flags: list[str] = []

    @property
    def format(self) -> int:
        return json.loads((self.directory / "identity.json").read_text())["format"]

    def serve(self, binary: Path, *flags: str) -> None:
        """Starts the process with exactly these flags."""
        self.binary = binary
        with self.log.open("w") as log:
            self.process = self.cleanup.enter_context(spawn(binary, "serve", *flags, stdout=log, stderr=log))

    def start(self, binary: Path, *flags: str) -> None:
        self.serve(binary, f"--data-dir={self.directory}", f"--listen={self.address}", "--disk-reserve=0", *flags)

    def wait_ready(self) -> None:
        def ready() -> bool:
            assert self.process.poll() is None, f"{self.binary} exited:\n{self.log.read_text()}"
            return "ready node=" in self.log.read_text()

        wait_until(ready, f"the ready line in {self.log}")

    def wait_failed(self) -> str:
        """Waits for a start to fail, and returns its output."""
        wait_until(lambda: self.process.poll() is not None or "ready node=" in self.log.read_text(), "the start to end")
        output = self.log.read_text()
        assert "ready node=" not in output
        assert self.process.returncode > 0, output
        return output

    def wait_upgraded(self, expected_format: int) -> None:
        """Waits until the cluster has the feature level of a directory format, and checks that the directory has it."""
        level = expected_format - 1
        wait_until(lambda: json.loads(self.cli("upgrade", "status", "--json"))["level"] == level, f"level {level}")
        assert self.format == expected_format

    def cli(self, *arguments: object) -> str:
        """Runs a client command of the node's own version against it."""
        return run(self.binary, *arguments, "--endpoints", self.address, "--timeout=60", *self.client_flags)

    def rows(self) -> list[Row]:
        """Scans all keys, preferring this node's replicas."""
        return parse_rows(self.cli("scan", "--json", "--prefer=nearest"))

    def stop(self, signum: signal.Signals = signal.SIGTERM) -> None:
        self.process.send_signal(signum)
        assert self.process.wait(TIMEOUT) == (0 if signum == signal.SIGTERM else -signum), self.log.read_text()

    def is_settled(self) -> bool:
        """Whether the node holds an up-to-date voting replica of every partition."""
        status = json.loads(self.cli("status", "--json"))
        pending = ("leaderless", "lagging", "moves", "under_replicated", "joint", "learners", "damaged")
        return status["replicas"] == status["partitions"] and not any(status[key] for key in pending)


class Cluster(ExitStack):
    """Nodes in `directory`/n0, n1 and so on. Leaving the context kills them."""

    def __init__(self, directory: Path, size: int = 3) -> None:
        super().__init__()
        directory.mkdir(exist_ok=True)
        self.nodes = [Node(directory / f"n{index}", self) for index in range(size)]
        self.endpoints = ",".join(node.address for node in self.nodes)

    def bootstrap(self, binary: Path, *flags: str) -> None:
        """Creates a cluster. The flags are for its first node."""
        first = self.nodes[0]
        for node in self.nodes:
            node.start(binary, *(["--partitions=4", *flags] if node is first else [f"--join={first.address}"]))
            node.wait_ready()
        self.wait_settled()

    def reopen(self, binary: Path, *flags: str) -> None:
        """Starts all nodes on existing data directories, which may record other addresses."""
        for node in self.nodes:
            node.start(binary, f"--join={self.endpoints}", *flags)
        for node in self.nodes:
            node.wait_ready()

    def wait_settled(self) -> None:
        wait_until(lambda: all(node.is_settled() for node in self.nodes), "all replicas to catch up")

    def cli(self, binary: Path, *arguments: object, stdin: str = "") -> str:
        """Runs a client command against the cluster."""
        return run(binary, *arguments, "--endpoints", self.endpoints, "--timeout=60", stdin=stdin)
