"""The library's threads leave the signals for the process to the program."""

import subprocess
import sys

import pytest

PROGRAM = """
import os, signal, sys, time
from pathlib import Path
import distkv

def takers():
    lines = (line for status in Path("/proc/self/task").glob("*/status") for line in read(status))
    return sum(not int(line.split()[1], 16) >> signal.SIGTERM - 1 & 1 for line in lines if line.startswith("SigBlk"))

def read(status):
    try:
        return status.read_text().splitlines()
    except OSError:  # the thread has ended
        return []

db = eval(sys.argv[2])
db.put("key", "value")
assert signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]) == set()
while takers():
    time.sleep(0.01)
os.kill(os.getpid(), signal.SIGTERM)
assert signal.sigwait([signal.SIGTERM]) == signal.SIGTERM
db.close()
"""


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("settings", ["", "shared=True", "ephemeral=True"])
def test_a_program_can_wait_for_a_signal_that_it_blocks_after_the_open(tmp_path, settings):
    command = [sys.executable, "-c", PROGRAM, tmp_path, f"distkv.open(sys.argv[1], {settings})"]
    subprocess.run(command, check=True, timeout=60)


def test_a_greenlet_that_first_runs_after_a_fork_blocks_nothing():
    program = """
from gevent import monkey; monkey.patch_all()
import os, signal, sys, gevent
from distkv import _threads

greenlet = gevent.spawn(_threads.without_signals(lambda: None))
if not (child := os.fork()):
    greenlet.get()
    os._exit(len(signal.pthread_sigmask(signal.SIG_BLOCK, [])))
sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
