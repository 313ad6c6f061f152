"""Runs a standalone node for a benchmark."""

import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def server(program: list[str], *flags: str) -> Iterator[tuple[int, str]]:
    """Yields the process id and the address of a ready node in a temporary directory."""
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as log:
        command = [*program, "serve", "--listen=127.0.0.1:0", f"--data-dir={directory}", *flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True) as process:
            try:
                ready = re.search(r"127\.0\.0\.1:\d+", process.stdout.readline() if process.stdout else "")
                if not ready:
                    log.seek(0)
                    raise RuntimeError(f"the node did not start: {log.read()}")
                yield process.pid, ready[0]
            finally:
                process.kill()
