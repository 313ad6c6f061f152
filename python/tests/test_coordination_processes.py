"""Coordination across real processes: pauses, forks, restarts, Ctrl-C and exit."""

import signal
import subprocess
import sys
import time

import distkv
import pytest
from conftest import succeeded
from test_interrupt import FRAME
from test_processes import QUIET

WAIT = 60

STOPPED_HOLDER = """
import sys
import distkv, pytest

db = distkv.connect(sys.argv[1], timeout=30)
with pytest.raises(distkv.ConflictError, match="lost before its block"), db.lock("stopped", ttl=3) as lock:
    db.put("stopped", "first holder", fence=lock)
    print(lock.token, flush=True)
    sys.stdin.readline()
    for write in (
        lambda: db.put("stopped", "stale", fence=lock),
        lambda: db.delete("stopped", fence=lock),
        lambda: db.commit([], [("put", "stopped", "stale")], fence=lock),
        lambda: db.transact(lambda tx: (tx.fence(lock), tx.put("stopped", "stale"))),
    ):
        try:
            write()
        except distkv.ConflictError:
            print("refused")
    print(lock.lost)
"""


def test_a_holder_stopped_past_its_ttl_cannot_write(node, db):
    command = [sys.executable, "-c", STOPPED_HOLDER, node.address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        try:
            token = int(holder.stdout.readline())
            holder.send_signal(signal.SIGSTOP)
            with db.lock("stopped", ttl=600, timeout=WAIT) as lock:
                assert lock.token > token
                db.put("stopped", "second holder", fence=lock)
                holder.send_signal(signal.SIGCONT)
                output, _ = holder.communicate("\n", timeout=WAIT)
                assert (holder.returncode, output.split()) == (0, ["refused"] * 4 + ["True"])
                # The first holder's release must not have removed the second holder's lock.
                assert db.get("stopped") == b"second holder"
                assert lock.release()
        finally:
            holder.kill()


def test_renewal_continues_while_the_gil_is_held(run, node):
    program = """
        import ctypes, sys
        import distkv

        db = distkv.connect(sys.argv[1], timeout=30)
        with db.lease(ttl=3) as lease, db.lock("gil", ttl=3) as lock:
            db.put("gil/leased", "", lease=lease)
            ctypes.PyDLL(None).sleep(7)  # PyDLL does not release the GIL
            db.put("gil/fenced", "", fence=lock)
            print(lease.lost, lock.lost, "gil/leased" in db)
    """
    assert succeeded(run(program, node.address)) == "False False True"


def test_keys_expire_in_a_store_that_is_open_only_briefly(run, tmp_path):
    program = """
        import sys
        import distkv

        with distkv.open(sys.argv[1]) as db:
            if sys.argv[2] == "put":
                db.put("short", "", ttl=4)
                db.put("long", "", ttl=3600)
            print("short" in db, "long" in db)
    """
    started = time.monotonic()
    assert succeeded(run(program, str(tmp_path), "put")).endswith("True")
    overdue = time.monotonic() + 5
    while True:
        opened = time.monotonic()
        output = succeeded(run(program, str(tmp_path), "get"))
        if output != "True True":
            break
        assert opened < overdue, "the key was still there in a store opened after its TTL"
        time.sleep(1)  # the store is closed for most of the TTL
    assert output == "False True"
    assert time.monotonic() - started >= 4


def test_a_cursor_resumes_in_another_process_after_a_restart(run, tmp_path):
    program = """
        import sys
        import distkv

        with distkv.open(sys.argv[1]) as db, db.watch(prefix="p/", cursor=sys.argv[2]) as watch:
            db.put("p/a", "4")
            print([watch.next(30).value for _ in range(4)], watch.next(0))
    """
    with distkv.open(tmp_path) as db:
        with db.watch(prefix="p/") as watch:
            db.put("p/a", "1")
            db.put("p/a", "2")
            cursor = watch.next(WAIT).cursor
        db.put("p/a", "3")
        db.delete("p/a")
    assert succeeded(run(program, str(tmp_path), cursor)) == "[b'2', b'3', None, b'4'] None"


@pytest.mark.parametrize("client", ["node.client()", "distkv.connect(node.address)"])
def test_a_forked_child_leaves_the_handles_of_its_parent_alone(run, client):
    program = f"""
import os, sys
import distkv

node = distkv.Node()
db = {client}
dropped = db.lock("dropped", ttl=600)
with db.lock("lock", ttl=600) as lock, db.lease(600) as lease, db.watch("fenced") as watch:
    db.put("leased", "", lease=lease)
    if (child := os.fork()) == 0:
        del dropped
        for call in (lock.release, lock.wait_lost, lease.revoke, lambda: lease.lost, watch.next):
            try:
                call()
            except distkv.ForkedError:
                print("forked")
        with distkv.connect(node.address, timeout=30) as own:
            own.put("fenced", "by the child", fence=lock, lease=lease)
        sys.exit(0)  # leaves the with block and runs the exit handlers
    print(os.waitpid(child, 0)[1], watch.next(30).value, "leased" in db, lock.release(), dropped.release())
"""
    assert succeeded(run(QUIET + program)).splitlines() == ["forked"] * 5 + ["0 b'by the child' True True True"]


def test_exit_releases_locks_and_revokes_leases(run, node, db):
    program = """
        import sys, threading
        import distkv

        db = distkv.connect(sys.argv[1], timeout=30)
        lock, lease = db.lock("exit", ttl=600), db.lease(600)
        db.put("exit", "", lease=lease)
        threading.Thread(target=list, args=[db.watch("unused")], daemon=True).start()
    """
    with db.watch("exit") as watch:
        succeeded(run(program, node.address))
        assert [watch.next(WAIT).value for _ in range(2)] == [b"", None]
    assert db.lock("exit", timeout=WAIT).release()


def test_exit_during_an_outage_does_not_wait_for_each_lock(run, db, node):
    program = """
        import sys
        import distkv

        working, node = distkv.connect(sys.argv[1], timeout=30), distkv.Node()
        db = distkv.connect(node.address, timeout=30)
        held = [working.lock("outage", ttl=600)]
        held += [it for n in range(200) for it in (db.lock(str(n), ttl=600), db.lease(600))]
        node.close()
    """
    assert run(program, node.address).returncode == 0
    assert db.lock("outage", timeout=WAIT).release()


@pytest.mark.parametrize("call", ["next(watch)", "watch.next(600)", "db.lock('k', ttl=600)", "lock.wait_lost()"])
def test_ctrl_c_interrupts_a_wait_and_loses_nothing(run, call):
    program = f"""
db = distkv.Node().client()
watch, lock = db.watch("k"), db.lock("k", ttl=600)
def blocked():
    {call}
expect_interrupt(blocked)
db.put("k", "v", fence=lock)
print(watch.next(30).value, lock.release(), db.lock("k", timeout=30).release())
"""
    interrupted, after = succeeded(run(FRAME + program)).splitlines()
    assert interrupted != "not interrupted"
    assert after == "b'v' True True"
