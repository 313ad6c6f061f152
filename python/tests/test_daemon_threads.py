"""The interpreter exits cleanly while a daemon thread runs Python code beneath a call."""

import subprocess
import sys

import pytest

PROGRAM = """
import distkv, sys, threading, time
db = distkv.Node(partitions=1).client()
inside = threading.Event()
def spin(*_):
    while True:
        inside.set()
        time.sleep(0.0001)
class Path:
    __fspath__ = spin
threading.Thread(target=lambda: {call}, daemon=True).start()
inside.wait()
class Slow:
    def __del__(self, sleep=time.sleep):
        sleep(0.05)  # lets the daemon thread wake up during finalization
sys.modules["slow"] = Slow()
"""


@pytest.mark.parametrize(
    "call", ["db.put_many(spin() for _ in 'a')", "db.update('a', spin)", "distkv.Node(Path())", "distkv.open(Path())"]
)
def test_exit_is_clean(call):
    program = PROGRAM.format(call=call)
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=60, check=False)
    assert (ran.returncode, ran.stderr) == (0, b"")
