"""The Redis or Valkey server that benchmarks compare with. It syncs every write."""

import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import redis


@contextmanager
def redis_server(directory: str) -> Iterator[int]:
    """Runs a server, and yields its port."""
    program = shutil.which("valkey-server") or shutil.which("redis-server")
    if program is None:
        sys.exit("put valkey-server or redis-server on PATH: install Debian's or conda-forge's package of that name")
    print(subprocess.check_output([program, "--version"], text=True).strip())
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    flags = ["--bind", "127.0.0.1", "--port", str(port), "--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    with subprocess.Popen([program, *flags], cwd=directory, stdout=subprocess.DEVNULL) as server:
        try:
            deadline = time.monotonic() + 30
            while True:
                try:
                    redis.Redis("127.0.0.1", port).ping()
                    break
                except redis.ConnectionError:
                    if server.poll() is not None or time.monotonic() > deadline:
                        raise
                    time.sleep(0.05)
            yield port
        finally:
            server.kill()
