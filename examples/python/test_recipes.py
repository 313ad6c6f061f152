"""The coordination recipes, each run as a program against one node."""

import queue
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import distkv
import pytest

WAIT = 60.0


class Program:
    """A running recipe and its output."""

    def __init__(self, script: str, *arguments: str) -> None:
        command = [sys.executable, str(Path(__file__).with_name(script)), *arguments]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self._lines: queue.Queue[str] = queue.Queue()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout
        with self._process.stdout as output:
            for line in output:
                self._lines.put(line.strip())

    def line(self) -> str:
        return self._lines.get(timeout=WAIT)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()


Start = Callable[..., Program]


@pytest.fixture
def db() -> Iterator[distkv.Client]:
    with distkv.Node() as node, node.client() as client:
        yield client


@pytest.fixture
def start(db: distkv.Client) -> Iterator[Start]:
    programs: list[Program] = []

    def start(script: str, *arguments: str) -> Program:
        programs.append(Program(script, db.status().address, *arguments))
        return programs[-1]

    yield start
    for program in programs:
        program.kill()


def test_instances_appear_and_a_crashed_one_disappears(start: Start) -> None:
    client = start("service_discovery.py", "discover", "web")
    assert client.line() == "[]"
    first = start("service_discovery.py", "register", "web", "a:80")
    assert client.line() == "['a:80']"
    start("service_discovery.py", "register", "web", "b:80")
    assert client.line() == "['a:80', 'b:80']"
    assert start("service_discovery.py", "discover", "web").line() == "['a:80', 'b:80']"
    first.kill()
    assert client.line() == "['b:80']"


def test_the_configuration_starts_complete_and_follows_changes(db: distkv.Client, start: Start) -> None:
    db.put_many({"config/colour": "red", "config/size": "1", "other": "x"})
    program = start("live_configuration.py")
    assert program.line() == "{'colour': 'red', 'size': '1'}"
    db.put("config/colour", "green")
    assert program.line() == "{'colour': 'green', 'size': '1'}"
    db.delete("config/size")
    assert program.line() == "{'colour': 'green'}"


def test_a_crashed_leader_is_replaced(db: distkv.Client, start: Start) -> None:
    with db.watch("scheduler/last-run") as runs:
        first = start("leader_election.py", "a")
        first_token = int(first.line().removeprefix("a leads with token "))
        second = start("leader_election.py", "b")
        assert (run := runs.next(WAIT)) and run.value == b"a"
        first.kill()
        assert int(second.line().removeprefix("b leads with token ")) > first_token
        while (run := runs.next(WAIT)) and run.value == b"a":
            pass
        assert run and run.value == b"b"
    assert (leader := db.leader("scheduler")) and leader.value == b"b"
