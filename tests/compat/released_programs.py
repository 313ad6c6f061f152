"""Extracts and drives the programs that the release has in several languages."""

import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import distkv
from builds import NEW_BINARY
from processes import TIMEOUT, run, spawn, wait_until

# The environment of the program that begins a guide.
STORE_URL = {"STORE_URL": "./data"}


def code_blocks(page: Path, language: str) -> list[str]:
    """Returns the page's code blocks that have no file name."""
    return re.findall(rf"^```{language}\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)


def named_blocks(page: Path, language: str) -> dict[str, str]:
    """Returns the page's other code blocks, by file name."""
    blocks = re.findall(rf"^```{language} (\S+)\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)
    return {Path(name).name: code for name, code in blocks}


class Program:
    """A running program whose output goes to a file."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self.process = process
        self.log = log

    def wait_for_output(self, pattern: str) -> re.Match[str]:
        def search() -> re.Match[str] | None:
            return re.search(pattern, self.log.read_text(), re.MULTILINE)

        wait_until(lambda: self.process.poll() is not None or search(), f"{pattern} in {self.log}")
        match = search()
        assert match, self.log.read_text()
        return match


@contextmanager
def started(log: Path, *command: object, **options: Any) -> Iterator[Program]:
    """Runs a program in the directory of its log."""
    with log.open("w") as file, spawn(*command, cwd=log.parent, stdout=file, stderr=file, **options) as process:
        yield Program(process, log)


def check_quick_start(directory: Path, *command: object, **options: Any) -> None:
    """Runs the program that begins a language's guide, which stores a flag and waits for SIGTERM."""
    with started(directory / "first.log", *command, **options) as program:
        program.wait_for_output("^on$")
        program.process.terminate()
        # The JVM reports the signal after its shutdown hooks have run.
        expected = 128 + signal.SIGTERM if command[0] == "java" else 0
        assert program.process.wait(TIMEOUT) == expected, program.log.read_text()
    with distkv.open(directory / "data") as client:
        assert client.get("flags/checkout") == b"on"


def check_worker(language: str, directory: Path, *command: object, **options: Any) -> None:
    """Has a worker of examples/polyglot complete three jobs."""
    secret = directory / "secret"
    run(NEW_BINARY, "secret", "new", secret)
    with started(directory / "worker.log", *command, directory / "worker-data", secret, **options) as worker:
        address = worker.wait_for_output(r"listen=(\S+) ")[1]
        with distkv.connect(address, secret_file=secret, timeout=60) as client:
            queue = client.queue("jobs")
            for index in range(3):
                queue.put(str(index))
            done = [language.encode()] * 3
            wait_until(lambda: [value for _, value in client.scan(prefix="done/")] == done, "the worker's jobs")
            queue.put("stop")
            worker.wait_for_output(re.escape(f"{language} did 3 jobs"))
        worker.process.communicate(timeout=TIMEOUT)
        assert worker.process.returncode == 0, worker.log.read_text()
