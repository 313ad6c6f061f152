"""Tests the help desk's data on a store in memory, and its routes on real servers."""

import json
import os
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import distkv
import pytest
from desk import OUTBOX, Desk, EmailTakenError, MissingError, prepare
from migration import migrate


@pytest.fixture
def desk():
    with distkv.connect(":memory:", timeout=30) as db:
        prepare(db)
        yield Desk(db, "acme")


def test_one_of_many_registrations_gets_an_address(desk):
    with ThreadPoolExecutor(8) as pool:
        attempts = [pool.submit(desk.register, email) for email in ["ada@example.com", "Ada@example.com"] * 4]
    assert [type(attempt.exception()) for attempt in attempts].count(EmailTakenError) == 7
    assert Desk(desk.db, "acme/users").register("ada@example.com").id == 1


def test_pages_follow_the_index(desk):
    author = desk.register("ada@example.com").id
    numbers = [desk.open(author, "printer").id for _ in range(12)]
    desk.close(numbers.pop(8))
    found = []
    while page := desk.page("open", found[-1] if found else None, 5):
        found += [ticket.id for ticket in page]
    assert found == numbers[::-1]
    assert len(desk.page("closed", None, 5)) == 1


def test_a_report_agrees_with_the_counter_during_writes(desk):
    author = desk.register("ada@example.com").id
    with ThreadPoolExecutor(4) as pool:
        writes = [pool.submit(lambda: desk.close(desk.open(author, "printer").id)) for _ in range(200)]
        while not writes[-1].done():
            report = desk.report()
            assert report.open == sum(report.by_author.values())
    assert [write.result().status for write in writes] == ["closed"] * 200
    assert desk.report().open == 0


def test_only_a_stored_ticket_sends_mail(desk):
    with pytest.raises(MissingError):
        desk.open(404, "printer")
    desk.open(desk.register("ada@example.com").id, "printer")
    assert desk.db.queue(OUTBOX).stats().ready == 1


def test_an_id_that_is_given_twice_overwrites_nothing(desk):
    author = desk.register("ada@example.com").id
    first = desk.open(author, "printer")
    desk.db.increment(desk.key("last_id"), -1)
    with pytest.raises(distkv.ConflictError):
        desk.open(author, "mouse")
    assert desk.page("open", None, 5) == [first]


def test_the_migration_changes_only_old_tickets(desk):
    desk.open(desk.register("ada@example.com").id, "printer")
    desk.db.put(desk.key("tickets", 99), json.dumps({"id": 99, "author": 1, "subject": "URGENT: fire"}))
    assert (migrate(desk.db), migrate(desk.db)) == (1, 0)
    assert json.loads(desk.db[desk.key("tickets", 99)])["priority"] == 1


@contextmanager
def server(location, directory):
    """Yields the port of a uvicorn process. Requests wait in its socket until it has started."""
    with socket.create_server(("127.0.0.1", 0)) as listener, (directory / "log").open("a") as log:
        descriptor = listener.fileno()
        command = [sys.executable, "-m", "uvicorn", "app:app", f"--fd={descriptor}"]
        process = subprocess.Popen(
            [*command, f"--app-dir={Path(__file__).parent}"],
            env=os.environ | {"STORE_URL": location},
            cwd=directory,
            pass_fds=[descriptor],
            stderr=log,
        )
        try:
            yield listener.getsockname()[1]
        finally:
            process.kill()
            process.wait()


def call(port, method, path, **body):
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as http:
        http.request(method, f"{path}?tenant=a%2Fb", json.dumps(body), {"Content-Type": "application/json"})
        response = http.getresponse()
        return response.status, json.load(response)


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def service_urls(root):
    """The production URL for three instances on one machine."""
    for arguments in ["secret", "new", "secret"], ["archive", "create", "archive", "--cluster-name=desk"]:
        subprocess.run([sys.executable, "-m", "distkv", *arguments], cwd=root, check=True, timeout=60)
    peers = [free_address() for _ in range(3)]
    shared = f"cluster_name=desk&peers={','.join(peers)}&secret_file={root}/secret&archive={root}/archive"
    return [f"distkv://{root}/instance{n}?listen={address}&{shared}" for n, address in enumerate(peers)]


@pytest.mark.parametrize("locations", [lambda _: ["./data"] * 2, service_urls], ids=["directory", "service"])
def test_routes(tmp_path, locations):
    with ExitStack() as stack:
        first, *_, last = (stack.enter_context(server(location, tmp_path)) for location in locations(tmp_path))
        assert call(first, "POST", "/users", email="ada@example.com") == (200, {"id": 1, "email": "ada@example.com"})
        assert call(last, "POST", "/users", email="ADA@example.com")[0] == 409
        _, ticket = call(last, "POST", "/users/1/tickets", subject="printer")
        assert call(first, "GET", "/tickets") == (200, [ticket])
        assert call(first, "GET", "/report") == (200, {"open": 1, "by_author": {"1": 1}})
        assert call(first, "POST", "/tickets/404/close")[0] == 404
        deadline = time.monotonic() + 30
        while f"about ticket {ticket['id']}" not in (tmp_path / "log").read_text():
            assert time.monotonic() < deadline
            time.sleep(0.05)
