"""Hosts made of namespaces, on one network that has no route out."""

import ctypes
import json
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import cgroups
from commands import TIMEOUT, run

CLONE_NEWNET = 0x40000000
# The test, the hosts and their pods share one /16. Host N has 10.200.N.1, and its pods the rest of 10.200.N.0/24.
NETWORK = "10.200.0.0/16"
BRIDGE = "lan"


def address(host: int, index: int = 1) -> str:
    return f"10.200.{host}.{index}"


def network_setup(host: int) -> str:
    """Input for `ip -batch`. The bridge has a fixed MAC address, which would otherwise change with its ports."""
    return f"""
        link set lo up
        link add {BRIDGE} address 02:00:00:00:00:{host:02x} type bridge
        address add {address(host)}/16 dev {BRIDGE}
        link set {BRIDGE} up
    """


@contextmanager
def private_network() -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, to a new network, as its host 0."""
    libc = ctypes.CDLL(None, use_errno=True)

    def check(result: int) -> None:
        if result != 0:
            raise OSError(ctypes.get_errno(), "cannot change the network namespace")

    with open("/proc/thread-self/ns/net") as original:
        check(libc.unshare(CLONE_NEWNET))
        try:
            run("ip", "-batch", "-", stdin=network_setup(0))
            yield
        finally:
            check(libc.setns(original.fileno(), CLONE_NEWNET))


class Host:
    """A running host, with its disk in `shared`/`name`. `power_off` ends all its processes."""

    def __init__(self, name: str, number: int, shared: Path, parent: cgroups.Group) -> None:
        self.name = name
        self.number = number
        self.address = address(number)
        self.disk = shared / name
        self.disk.mkdir()
        with ExitStack() as cleanup:
            self._boot(shared, cleanup.enter_context(parent.child(name)), cleanup)
            self._plug_in(cleanup)
            self._cleanup = cleanup.pop_all()

    def _boot(self, shared: Path, group: cgroups.Group, cleanup: ExitStack) -> None:
        # The shell waits for a line, because the process must be in its control group before it makes that the root.
        gate = ["sh", "-c", 'read -r _ && exec "$@"', "sh"]
        unshare = ["unshare", "--cgroup", "--ipc", "--mount", "--net", "--pid", "--uts", "--fork", "--kill-child"]
        init = [sys.executable, "-B", str(Path(__file__).with_name("host_init.py"))]
        hierarchies = [hierarchy.controllers for hierarchy in cgroups.hierarchies()]
        command = [*gate, *unshare, *init, self.name, str(self.disk), str(shared), *hierarchies]
        # In a session of its own, it does not get the terminal's signals, which the test handles.
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, start_new_session=True
        )
        cleanup.enter_context(process)
        cleanup.callback(process.send_signal, signal.SIGKILL)
        assert process.stdin and process.stdout
        self._input = process.stdin
        group.add(process.pid)
        self._input.write("\n")
        answered, _, _ = select.select([process.stdout], [], [], TIMEOUT)
        self._init_pid = process.stdout.readline().strip() if answered else ""
        assert self._init_pid, f"{self.name} did not boot"

    def _plug_in(self, cleanup: ExitStack) -> None:
        cable = ["type", "veth", "peer", "name", "eth0", "netns", self._init_pid]
        run("ip", "link", "add", self.name, "up", "master", BRIDGE, *cable)
        # The cable goes before the processes, so that peers get no word of their end, as in a real crash.
        cleanup.callback(run, "ip", "link", "delete", self.name)
        self.run("ip", "-batch", "-", stdin=network_setup(self.number) + f"link set eth0 master {BRIDGE} up\n")

    def run(self, *command: object, stdin: str = "") -> str:
        return run("nsenter", f"--target={self._init_pid}", "--mount", "--net", "--pid", *command, stdin=stdin)

    def start(self, *command: object) -> None:
        """Starts a daemon in the disk's directory, where its log is too."""
        request = {"command": [str(word) for word in command], "log": f"{command[0]}.log"}
        self._input.write(json.dumps(request) + "\n")

    def write(self, name: str, content: object) -> Path:
        """Writes a file to the disk: a text as it is, and anything else as JSON."""
        file = self.disk / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(content if isinstance(content, str) else json.dumps(content))
        return file

    def keep_pod_logs(self) -> None:
        """Links the pods' logs into `pods` on the disk, because the kubelet deletes them with their pod."""
        kept = self.disk / "pods"
        kept.mkdir(exist_ok=True)
        with suppress(FileNotFoundError):
            for file in self.disk.glob("log/pods/*/*/*.log"):
                pod, container, attempt = file.parts[-3:]
                with suppress(FileExistsError):
                    os.link(file, kept / f"{pod.rpartition('_')[0]}_{container}_{attempt}")

    def power_off(self) -> None:
        self._cleanup.close()
