"""Under eventlet, a waiting call lets other green threads run."""

import subprocess
import sys

import pytest
from conftest import succeeded

PROGRAM = """
import sys, eventlet
if sys.argv[1] == "first":
    eventlet.monkey_patch()
import os, distkv
node = distkv.Node(partitions=2)
db = distkv.connect(node.address, timeout=30)
if sys.argv[1] == "late":
    eventlet.monkey_patch()

def add(_):
    with db.lock("lock"):
        value = int(db.get("n", 0))
        eventlet.sleep(0)
        db["n"] = str(value + 1)

def blocked(tx):
    tx.get_many(["runs", "n"])
    db.increment("runs")
    with eventlet.Timeout(0.05):
        next(watch)

with db.watch("key") as watch:
    event = eventlet.spawn(next, watch)
    list(eventlet.GreenPool().imap(add, range(10)))
    db["key"] = "value"
    assert event.wait().value == b"value"
    assert watch.next(0.02) is None
    try:
        db.transact(blocked)
    except eventlet.Timeout:
        assert db["runs"] == b"1"
    killed = eventlet.spawn(next, watch)
    eventlet.sleep(0)
    killed.kill()
if (child := os.fork()) == 0:
    eventlet.hubs.use_hub()
    list(eventlet.GreenPool().imap(add, range(2)))
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
eventlet.spawn(next, db.watch("still waiting at exit"))
eventlet.sleep(0)
print(db.increment("n"))
eventlet.spawn(db.get, "never started")
"""


@pytest.mark.parametrize("patching", ["never", "first", "late"])
def test_green_threads_wait_for_each_other(patching: str) -> None:
    command = [sys.executable, "-W", "ignore", "-c", PROGRAM, patching]
    assert succeeded(subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)) == "13"


BLOCKED_AT_EXIT = """
import logging, time, distkv

class Blocked(logging.Handler):
    def emit(self, record):
        print("blocked")
        time.sleep(3600)

logging.basicConfig(level=logging.INFO, handlers=[Blocked()])
distkv._gevent.stop()  # Calls no longer yield, so the records of the join stay queued until exit.
node = distkv.Node(partitions=1)
other = distkv.Node(join=node.address, in_memory=True)
"""


@pytest.mark.parametrize(
    "patch", ["import eventlet; eventlet.monkey_patch()", "from gevent import monkey; monkey.patch_all()"]
)
def test_a_handler_that_blocks_on_the_last_records_does_not_prevent_exit(patch: str) -> None:
    command = [sys.executable, "-W", "ignore", "-c", patch + BLOCKED_AT_EXIT]
    assert succeeded(subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)) == "blocked"
