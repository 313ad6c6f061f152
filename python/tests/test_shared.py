"""`open(directory, shared=True)`: one process hosts the node, the others connect, and one takes over if it ends.

KILLS sets how often the hosting worker of a web server is killed. `pytest -s` shows the longest takeover.
"""

import http.client
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import distkv
import pytest

EXAMPLES = Path(__file__).parents[2] / "examples/python"
KILLS = int(os.environ.get("KILLS", "3"))
WORKERS = 4
TIMEOUT = 120

SERVERS = {
    "gunicorn": f"gunicorn -w {WORKERS} --bind 127.0.0.1:0 --timeout {TIMEOUT} --no-control-socket web_wsgi:app",
    "uvicorn": f"uvicorn --workers {WORKERS} --port 0 --timeout-worker-healthcheck 20 --no-access-log web_asgi:app",
}


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.01)
    return result


def descriptors(pid):
    """Maps the open descriptors of a process to what they refer to."""
    targets = {}
    with suppress(OSError):
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                targets[link.name] = os.readlink(link)
    return targets


def is_host(pid, directory):
    """Whether the process holds the flock on the data directory."""
    lock = str(directory.resolve() / "LOCK")
    for descriptor, target in descriptors(pid).items():
        with suppress(OSError):
            if target == lock and re.search(r"FLOCK.*WRITE", Path(f"/proc/{pid}/fdinfo/{descriptor}").read_text()):
                return True
    return False


def find_host(pids, directory):
    def only_host():
        hosts = [pid for pid in pids if is_host(pid, directory)]
        return hosts[0] if len(hosts) == 1 else None

    return wait_for("a host", only_host)


def stop_and_list_peers(pid):
    """Stops a process, so that it accepts nothing more, and returns the remote ports of its TCP connections."""
    os.kill(pid, signal.SIGSTOP)
    wait_for("the worker to stop", lambda: Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "T")
    sockets = set(descriptors(pid).values())
    # The table changes while it is read, so one pass can miss a row.
    rows = (row.split() for _ in range(3) for row in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:])
    return {int(row[2].partition(":")[2], 16) for row in rows if f"socket:[{row[9]}]" in sockets}


class Server:
    def __init__(self, process, log):
        self.process, self.log = process, log

    def find(self, pattern):
        text = self.log.read_text()
        assert self.process.poll() is None, text
        return [int(number) for number in re.findall(pattern, text)]

    def port(self):
        return wait_for("the server's port", lambda: self.find(r"http://127\.0\.0\.1:(\d+)"))[0]

    def workers(self, count):
        """Waits until this many workers, dead ones included, have opened the store. Returns their pids."""
        pattern = r"worker (\d+) opened the store"
        wait_for(f"{count} workers", lambda: len(self.find(pattern)) >= count)
        return self.find(pattern)


@contextmanager
def serving(name, directory, log):
    path = os.pathsep.join(filter(None, [str(EXAMPLES), os.environ.get("PYTHONPATH")]))
    environment = {**os.environ, "DATA_DIR": str(directory), "PYTHONPATH": path}
    with log.open("a") as output:
        command = [sys.executable, "-m", *SERVERS[name].split()]
        process = subprocess.Popen(
            command, cwd=log.parent, env=environment, stdout=output, stderr=output, start_new_session=True
        )
    try:
        yield Server(process, log)
        process.terminate()
        process.wait(TIMEOUT)
    except BaseException:
        print(log.read_text())
        raise
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Reply(NamedTuple):
    counter: str
    value: int
    sent: float
    received: float


class Load:
    """HTTP clients. Requests for `exact` have an id and are repeated if they get no reply; those for `plain` not."""

    def __init__(self, port):
        self.port = port
        self.replies = []
        self.unanswered = []  # (counter, the client's port)
        self.stop = threading.Event()

    def request(self, counter, headers):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)) as connection:
            connection.connect()
            own_port, sent = connection.sock.getsockname()[1], time.monotonic()
            try:
                connection.request("POST", f"/{counter}", headers={"Connection": "close", **headers})
                with connection.getresponse() as response:
                    body = response.read()
            except (ConnectionError, http.client.IncompleteRead):
                self.unanswered.append((counter, own_port))
                return False
        assert response.status == 200, body
        self.replies.append(Reply(counter, int(body), sent, time.monotonic()))
        return True

    def run(self, counter):
        while not self.stop.is_set():
            if counter == "plain":
                self.request(counter, {})
                continue
            headers = {"Idempotency-Key": uuid.uuid4().hex}
            while not self.request(counter, headers):
                assert len(self.unanswered) < 100 * (KILLS + 1), "the server drops every request"

    def await_progress(self, since, clients):
        """Waits for replies to requests for both counters that were sent after `since`. Returns the first's time."""

        def progress():
            for client in clients:
                if client.done():
                    client.result()
            replies = [reply for reply in self.replies if reply.sent > since]
            enough = len(replies) >= 20 and len({reply.counter for reply in replies}) == 2
            return enough and min(reply.received for reply in replies)

        return wait_for("replies", progress)

    def values(self, counter):
        return sorted(reply.value for reply in self.replies if reply.counter == counter)


@pytest.mark.parametrize("name", SERVERS)
def test_counters_stay_exact_while_the_hosting_worker_is_killed(name, tmp_path):
    directory = tmp_path / "data"
    killed, their_peers, takeovers = set(), set(), []
    with serving(name, directory, tmp_path / "server.log") as server, ThreadPoolExecutor(6) as pool:
        server.workers(WORKERS)
        load = Load(server.port())
        clients = [pool.submit(load.run, counter) for counter in ["plain", "exact"] * 3]
        try:
            load.await_progress(0, clients)
            for _ in range(KILLS):
                host = find_host(set(server.workers(WORKERS + len(killed))) - killed, directory)
                their_peers |= stop_and_list_peers(host)
                os.kill(host, signal.SIGKILL)
                killed_at = time.monotonic()
                killed.add(host)
                takeovers.append(load.await_progress(killed_at, clients) - killed_at)
        finally:
            load.stop.set()
        for client in clients:
            client.result()
        assert len(server.workers(WORKERS + KILLS)) == WORKERS + KILLS, "a worker died that was not killed"

    print(f"\n{name}: {KILLS} kills, {len(load.replies)} replies, {len(load.unanswered)} requests without a reply")
    print(f"{name}: longest takeover {max(takeovers, default=0):.2f} s")
    assert {port for _, port in load.unanswered} <= their_peers, "a surviving worker dropped a request"
    with distkv.open(directory, shared=True) as db:
        final_plain, final_exact = int(db["counter/plain"]), int(db["counter/exact"])
    assert load.values("exact") == list(range(1, final_exact + 1))
    plain, lost = load.values("plain"), sum(counter == "plain" for counter, _ in load.unanswered)
    assert len(set(plain)) == len(plain) <= final_plain <= len(plain) + lost
    assert plain[-1] <= final_plain


# Evaluates each line of its input, and prints the result.
PROGRAM = """
import sys, distkv
for line in sys.stdin:
    print(eval(line), flush=True)
"""
OPEN = "(db := distkv.open(sys.argv[1], shared=True, partitions=2)).status().cluster"
INCREMENT = "db.increment('counter', timeout=60)"


class Program:
    def __init__(self, process):
        self.process = process

    def send(self, expression):
        print(expression, file=self.process.stdin, flush=True)

    def receive(self):
        watchdog = threading.Timer(TIMEOUT, self.process.kill)
        watchdog.start()
        line = self.process.stdout.readline()
        watchdog.cancel()
        assert line, "the program failed or timed out"
        return line.strip()

    def ask(self, expression):
        self.send(expression)
        return self.receive()


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:

        def start():
            command = [sys.executable, "-c", PROGRAM, tmp_path]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.enter_context(process)
            stack.callback(process.kill)
            program = Program(process)
            assert program.ask("'ready'") == "ready"
            return program

        yield start


@pytest.mark.parametrize("end", ["close", "exit"])
def test_another_process_continues_after_the_host_ends_cleanly(start, tmp_path, end):
    first, second = start(), start()
    pids = [first.process.pid, second.process.pid]
    assert first.ask(OPEN) == second.ask(OPEN)
    assert find_host(pids, tmp_path) == first.process.pid
    assert (first.ask(INCREMENT), second.ask(INCREMENT)) == ("1", "2")
    if end == "close":
        first.ask("db.close()")
    else:
        first.process.stdin.close()
        assert first.process.wait(TIMEOUT) == 0
    assert second.ask(INCREMENT) == "3"
    assert find_host(pids, tmp_path) == second.process.pid
    second.ask("db.close()")
    with distkv.open(tmp_path) as db:
        assert db["counter"] == b"3"


def test_a_forked_child_of_a_dead_host_keeps_neither_the_directory_nor_the_port(start):
    with socket.create_server(("127.0.0.1", 0)) as unused:
        listen = f"127.0.0.1:{unused.getsockname()[1]}"
    first, second = start(), start()
    opening = OPEN.replace("shared=True", f"shared=True, listen={listen!r}")
    assert first.ask(opening) == second.ask(opening)
    assert second.ask(INCREMENT) == "1"
    child = int(first.ask("__import__('os').fork() or __import__('signal').pause()"))
    try:
        first.process.kill()
        assert second.ask(INCREMENT) == "2"
    finally:
        os.kill(child, signal.SIGKILL)


def test_a_forked_child_connects_to_its_parent(start):
    parent = start()
    cluster = parent.ask(OPEN)
    child = f"(print({OPEN}, flush=True), __import__('os')._exit(0))"
    assert parent.ask(f"__import__('os').wait() if __import__('os').fork() else {child}") == cluster


def test_concurrent_first_opens_create_one_store(start, tmp_path):
    programs = [start() for _ in range(6)]
    for program in programs:
        program.send(OPEN)
        program.send(INCREMENT)
    assert len({program.receive() for program in programs}) == 1
    assert sorted(int(program.receive()) for program in programs) == [1, 2, 3, 4, 5, 6]
    assert find_host([program.process.pid for program in programs], tmp_path)


@pytest.mark.parametrize("closed_first", [0, 1])
def test_two_shared_opens_in_one_process(tmp_path, closed_first):
    with distkv.open(tmp_path, shared=True) as first, distkv.open(tmp_path, shared=True) as second:
        clients = [first, second]
        assert [db.increment("counter", timeout=60) for db in clients] == [1, 2]
        clients.pop(closed_first).close()
        assert clients[0].increment("counter", timeout=60) == 3
    assert not is_host(os.getpid(), tmp_path)
    with distkv.open(tmp_path) as db:
        assert db["counter"] == b"3"


def test_the_host_calls_its_node_without_a_connection(tmp_path):
    def received():
        command = [sys.executable, "-m", "distkv", "clients", "--json", f"--endpoints={tmp_path}"]
        return sum(one["requests"] for one in json.loads(subprocess.check_output(command))["connections"])

    with distkv.open(tmp_path, shared=True) as first, distkv.open(tmp_path, shared=True) as second:
        assert [first.increment("n"), first.get("n"), received()] == [1, b"1", 0]
        assert [second.increment("n"), received()] == [2, 1]
        first.close()
        assert second.increment("n", timeout=TIMEOUT) == 3


def test_a_process_with_more_settings_takes_over_and_one_with_others_is_refused(tmp_path):
    with distkv.open(tmp_path, shared=True) as plain, distkv.open(tmp_path, shared=True, zone="east"):

        def zone():
            with suppress(distkv.UnavailableError, distkv.TimeoutError):
                return plain.members()[0].zone

        wait_for("the zone", lambda: zone() == "east")
        with pytest.raises(distkv.InvalidArgumentError, match="setting=`zone`"):
            distkv.open(tmp_path, shared=True, zone="west")
