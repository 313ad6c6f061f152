"""Three etcd members for a benchmark, and a client that makes the least work of calling them."""

import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import grpc  # type: ignore[import-untyped,import-not-found,unused-ignore]

TIMEOUT = 30


def free_addresses(count: int) -> list[str]:
    """Distinct loopback addresses whose ports were free a moment ago."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


@contextmanager
def etcd_cluster(directory: str) -> Iterator[list[str]]:
    """Starts the members, and yields their client addresses."""
    program = os.environ.get("ETCD_BIN") or shutil.which("etcd") or sys.exit("set ETCD_BIN, or put etcd on PATH")
    print(subprocess.check_output([program, "--version"], text=True).splitlines()[0])
    addresses = free_addresses(6)
    peers = ",".join(f"e{n}=http://{addresses[3 + n]}" for n in range(3))
    with ExitStack() as stack:
        for n in range(3):
            flags = [f"--name=e{n}", f"--data-dir={directory}/etcd{n}", f"--initial-cluster={peers}"]
            flags += [f"--{kind}-client-urls=http://{addresses[n]}" for kind in ("listen", "advertise")]
            flags += [f"--{kind}-peer-urls=http://{addresses[3 + n]}" for kind in ("listen", "initial-advertise")]
            member = stack.enter_context(subprocess.Popen([program, *flags], stderr=subprocess.DEVNULL))
            stack.callback(member.kill)
        yield addresses[:3]


def field(number: int, content: bytes) -> bytes:
    """A protobuf field of less than 16 KiB."""
    return bytes([number << 3 | 2, len(content) & 127 | 128, len(content) >> 7]) + content


class Etcd:
    """A connection to one member. Its reads are linearizable, and their replies are not decoded."""

    def __init__(self, address: str) -> None:
        channel = grpc.insecure_channel(address, options=[("grpc.enable_http_proxy", 0)])
        self._range, self._put = (channel.unary_unary(f"/etcdserverpb.KV/{name}") for name in ("Range", "Put"))

    def get(self, key: bytes) -> bytes:
        """The encoded reply."""
        return bytes(self._range(field(1, key), timeout=TIMEOUT, wait_for_ready=True))

    def put(self, key: bytes, value: bytes) -> None:
        """Sets a key."""
        self._put(field(1, key) + field(2, value), timeout=TIMEOUT, wait_for_ready=True)
