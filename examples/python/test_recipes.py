"""The coordination recipes, run against one node."""

import queue
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import distkv
import pytest
from idempotent_handler import deposit
from rate_limiter import allow
from session_store import Sessions
from single_instance_job import run as run_job

WAIT = 60.0


class Program:
    """A running recipe and its output."""

    def __init__(self, script: str, *arguments: str) -> None:
        command = [sys.executable, str(Path(__file__).with_name(script)), *arguments]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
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
        assert self._process.stdin
        self._process.stdin.close()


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


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def remaining(db: distkv.Client, key: str) -> float:
    ttl = db.ttl(key)
    assert ttl and ttl.remaining is not None
    return ttl.remaining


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


def test_concurrent_requests_share_one_limit(db: distkv.Client, start: Start) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(lambda _: allow(db, "ada", window=3600), range(150))) == 100
    assert start("rate_limiter.py", "ada").line() == "rejected"
    assert allow(db, "grace")


def test_rejected_requests_do_not_extend_the_window(db: distkv.Client) -> None:
    for _ in range(3):
        wait_until(lambda: allow(db, "ada", limit=1, window=0.2))


def test_concurrent_changes_of_a_session_are_all_kept(db: distkv.Client, start: Start) -> None:
    assert start("session_store.py", "ada").line() == "{'user': 'ada'}"
    sessions = Sessions(db)
    token = sessions.login("ada")
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(lambda field: sessions.set(token, field, "1"), "abcdefgh"))
    assert sessions.load(token) == {"user": "ada"} | dict.fromkeys("abcdefgh", "1")


def test_only_loading_extends_a_session(db: distkv.Client) -> None:
    token = Sessions(db, idle=600).login("ada")
    sessions = Sessions(db, idle=3600)
    assert sessions.set(token, "cart", "pears")
    assert remaining(db, f"sessions/{token}") < 1000
    assert sessions.load(token)
    assert remaining(db, f"sessions/{token}") > 1000


def test_an_ended_session_does_not_return(db: distkv.Client) -> None:
    sessions = Sessions(db)
    expired, logged_out = Sessions(db, idle=0.1).login("ada"), sessions.login("grace")
    wait_until(lambda: not sessions.set(expired, "cart", "pears"))
    sessions.logout(logged_out)
    for token in (expired, logged_out):
        assert not sessions.set(token, "cart", "pears")
        assert sessions.load(token) is None
    assert db.count("sessions/") == 0


def test_a_job_excludes_other_copies_until_it_ends(db: distkv.Client, start: Start) -> None:
    def lines() -> Iterator[str]:
        yield start("single_instance_job.py").line()

    assert run_job(db, lines(), ttl=3600)
    assert db.get("imported/0") == b"already running"
    assert run_job(db, [])


def test_a_crashed_job_is_replaced(db: distkv.Client, start: Start) -> None:
    with db.watch("_locks/import") as holders:
        job = start("single_instance_job.py")
        assert holders.next(WAIT)
    job.kill()
    wait_until(lambda: run_job(db, []))


def test_a_hung_job_is_replaced_and_cannot_write_afterwards(db: distkv.Client) -> None:
    def lines() -> Iterator[str]:
        wait_until(lambda: run_job(db, ["new"], ttl=3600))
        yield "stale"

    with pytest.raises(distkv.ConflictError):
        # On a slow machine, so short a TTL can end before the lock is returned.
        wait_until(lambda: run_job(db, lines(), ttl=0.3))
    assert db.get("imported/0") == b"new"


def test_a_repeated_request_takes_effect_once(db: distkv.Client, start: Start) -> None:
    with ThreadPoolExecutor(4) as pool:
        replies = set(pool.map(lambda request: (request, deposit(db, request, "ada", 5)), "aaaabbbbcccc"))
    assert sorted(balance for _, balance in replies) == [5, 10, 15]
    assert ("a", int(start("idempotent_handler.py", "a", "ada", "5").line())) in replies
    with pytest.raises(ValueError, match="different request"):
        deposit(db, "a", "ada", 6)
    assert db.get("accounts/ada") == b"15"


def test_a_reply_expires_but_its_effect_stays(db: distkv.Client) -> None:
    wait_until(lambda: deposit(db, "a", "ada", 5, retention=0.1) == 10)
