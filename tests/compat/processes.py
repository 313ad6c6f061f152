"""Runs child processes with deadlines."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

import pytest

TIMEOUT = 300
BUILD_TIMEOUT = 3600


@contextmanager
def spawn(*command: object, env: Mapping[str, object] | None = None, **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Starts a command in its own process group, which is killed on exit. `env` adds to the environment."""
    environment = {name: value for name, value in os.environ.items() if name not in {"DISTKV_LOG", "DISTKV_ENDPOINTS"}}
    environment |= {name: str(value) for name, value in (env or {}).items()}
    arguments = [str(word) for word in command]
    with subprocess.Popen(
        arguments, env=environment, stdin=subprocess.PIPE, encoding="utf-8", process_group=0, **options
    ) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def run_unchecked(
    *command: object, stdin: str = "", timeout: float = TIMEOUT, **options: Any
) -> subprocess.CompletedProcess[str]:
    """Runs a command and captures its output."""
    with spawn(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options) as process:
        stdout, stderr = process.communicate(stdin, timeout)
    return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)


def run(*command: object, **options: Any) -> str:
    """Runs a command that must succeed and returns its stdout."""
    result = run_unchecked(*command, **options)
    if result.returncode != 0:
        pytest.fail(f"{result.args} exited with {result.returncode}\n{result.stdout[-8000:]}\n{result.stderr[-8000:]}")
    return result.stdout


def wait_until(condition: Callable[[], object], description: str) -> None:
    """Polls until the condition holds."""
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.05)


def require(*programs: str, name: str = "") -> None:
    """Skips the test unless the programs are installed. `name` stands for all of them in `scripts/skip.sh`."""
    for program in programs:
        if shutil.which(program) is None:
            pytest.skip(f"{name}: needs {program}" if name else f"{program}: not installed")
