"""Clients that were opened before a fork, and stores that were closed before it."""

import textwrap
from pathlib import Path

import pytest
from conftest import Run, succeeded

PRELUDE = """
import asyncio, contextlib, os, signal, sys, threading, time, warnings
import distkv
from distkv import aio
warnings.simplefilter("ignore", DeprecationWarning)  # about forking a process with threads

def fork(function):
    if child := os.fork():
        return child
    signal.alarm(50)
    function()
    sys.exit(0)

def join(*children):
    assert [os.waitpid(child, 0)[1] for child in children] == [0] * len(children)

def failure(function, *arguments, **keywords):
    try:
        function(*arguments, **keywords)
    except distkv.Error as error:
        return error

def connect():
    global node
    node = distkv.Node(partitions=2)
    return distkv.connect(node.address, timeout=30)

def share():
    return distkv.open(sys.argv[1], shared=True, partitions=2)
"""


def output(run: Run, program: str, argument: object = "") -> str:
    return succeeded(run(PRELUDE + textwrap.dedent(program), str(argument)))


@pytest.mark.parametrize("opening", ["connect", "share"])
def test_each_descendant_has_its_own_session(run: Run, tmp_path: Path, opening: str) -> None:
    # In a shared session, increments would be dropped as duplicates.
    program = f"""
        db = {opening}()
        def count():
            threads = [threading.Thread(target=db.increment, args=["n"], kwargs=dict(timeout=30)) for _ in range(5)]
            [thread.start() for thread in threads]
            [thread.join() for thread in threads]
        def child():
            join(fork(count))
            count()
            join(fork(count))
            db.close()
            assert failure(db.get, "n").kind == "Closed"
        count()
        join(fork(child), fork(child), fork(db.close))
        count()
        print(int(db["n"]))
    """
    assert output(run, program, tmp_path) == "40"


def test_any_call_can_be_the_first_while_the_parent_is_busy(run: Run) -> None:
    program = """
        db, done = connect(), threading.Event()
        def load():
            while not done.is_set():
                db.increment("load")
        thread = threading.Thread(target=load, daemon=True)
        thread.start()
        for first in (
            lambda: db.put("k", "v"), lambda: db["k"], lambda: list(db), lambda: db.get_many(["k", "l"]), db.status,
            lambda: db.transact(lambda tx: tx.put("k", tx.get("k"))), lambda: db.update("k", bytes.upper),
            lambda: db.lock("lock").release(), lambda: db.watch("k").close(), distkv.Map(db, "map/").clear,
        ):
            join(fork(first))
        done.set()
        thread.join()
        print(db["k"])
    """
    assert output(run, program) == "b'V'"


@pytest.mark.parametrize("runner", ["asyncio.run", "loop.run_until_complete"])
def test_an_asyncio_client_reconnects(run: Run, runner: str) -> None:
    program = f"""
        db, loop = aio.Client(connect()), asyncio.new_event_loop()
        count = lambda: {runner}(db.increment("n"))
        count()
        def child():
            count()
            os._exit(0)  # closing the inherited loop would break the parent's
        join(fork(child), fork(child))
        print(count())
        loop.close()
    """
    assert output(run, program) == "4"


def test_other_handles_stay_with_the_parent(run: Run) -> None:
    program = """
        db = connect()
        lock, lease, watch, scan = db.lock("lock", ttl=600), db.lease(600), db.watch("k"), db.scan()
        def child():
            db["k"] = "v"
            for call in (lock.release, lease.revoke, watch.next, scan.__next__, node.status):
                assert failure(call).kind == "Forked"
        join(fork(child))
        print(watch.next(30).value, lock.release(), lease.lost)
    """
    assert output(run, program) == "b'v' True False"


def test_a_child_stays_bound_to_the_cluster(run: Run) -> None:
    program = """
        db = connect()
        node.close()
        other = distkv.Node(listen=node.address, partitions=1, in_memory=True)
        join(fork(lambda: print(failure(db.put, "k", "v", timeout=0.5) is not None)))
        print(other.client().get("k"))
    """
    assert output(run, program).split() == ["True", "None"]


def test_a_child_keeps_no_connection_open(run: Run) -> None:
    program = """
        import socket
        def connections():
            found = 0
            for descriptor in range(3, 200):
                with contextlib.suppress(OSError):
                    borrowed = socket.socket(fileno=descriptor)
                    found += borrowed.family == socket.AF_INET
                    borrowed.detach()
            return found
        db = connect()
        join(fork(lambda: print(connections())))
        assert connections() >= 3
    """
    assert output(run, program) == "0"


def test_a_store_that_was_closed_opens_in_descendants(run: Run, tmp_path: Path) -> None:
    program = """
        def count():
            with distkv.open(sys.argv[1], partitions=1) as db:
                return db.increment("n", timeout=30)
        count()
        for _ in range(2):
            join(fork(lambda: (count(), join(fork(count)))))
        print(count())
    """
    assert output(run, program, tmp_path) == "6"


def test_the_child_of_a_participant_takes_over(run: Run, tmp_path: Path) -> None:
    program = """
        opened, opening = os.pipe()
        host = fork(lambda: (share(), os.write(opening, b"."), signal.pause()))
        os.read(opened, 1)
        db = share()
        db.increment("n", timeout=30)
        child = fork(lambda: (os.read(opened, 1), print(db.increment("n", timeout=30))))
        db.close()
        os.kill(host, signal.SIGKILL)
        os.write(opening, b".")
        join(child)
    """
    assert output(run, program, tmp_path) == "2"


def test_the_child_of_a_host_says_why_it_cannot_take_over(run: Run, tmp_path: Path) -> None:
    program = """
        closed, closing = os.pipe()
        db = share()
        def orphan():
            os.read(closed, 1)
            while "close all stores before forking" not in str(failure(db.get, "k", timeout=0.2)):
                pass
        child = fork(orphan)
        db.close()
        os.write(closing, b".")
        join(child)
    """
    output(run, program, tmp_path)
