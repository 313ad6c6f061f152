"""The store beside other OS users, other interpreters, and servers that fork from C."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import distkv
import pytest

NOBODY = 65534


def run(program, *arguments):
    command = [sys.executable, "-c", program, *map(str, arguments)]
    return subprocess.check_output(command, text=True, timeout=120).strip()


def visit(directory, user, ending="pass"):
    program = f"""
import os, sys, distkv
os.umask(0o077); os.setgid({user}); os.setuid({user})
try:
    db = distkv.connect(sys.argv[1], timeout=60)
except distkv.Error as error:
    sys.exit(print(error))
print(db.increment("visits"), flush=True)
{ending}
"""
    return run(program, directory)


@pytest.fixture
def home():
    """A directory of the service's user."""
    if os.geteuid() != 0:
        pytest.skip("root: only root can change its user id")
    with tempfile.TemporaryDirectory() as path:
        os.chown(path, NOBODY, NOBODY)
        yield Path(path)


@pytest.mark.parametrize("ending", ["for n in range(20): db.put(str(n), bytes(1 << 20))", "os._exit(0)"])
def test_the_owner_opens_a_store_after_root(home, ending):
    users = [0, NOBODY, 0, NOBODY]
    assert [visit(home / "data", user, ending) for user in users] == ["1", "2", "3", "4"]


def test_root_hosts_a_store_for_its_owner_alone(home):
    home.chmod(0o755)
    with distkv.connect(str(home)) as db:
        assert visit(home, NOBODY) == "1"
        assert "chown" in visit(home, NOBODY - 1)
        assert "only the OS user" in visit(db.status().address, NOBODY - 1)


def test_the_owner_opens_what_root_has_restored(home, tmp_path):
    with distkv.open(tmp_path / "source") as db:
        db.increment("visits")
        db.backup(tmp_path / "backup")
    distkv.restore(tmp_path / "backup", home / "data")
    assert visit(home / "data", NOBODY) == "2"


def test_root_keeps_linked_and_foreign_files(home):
    assert visit(home, NOBODY) == "1"
    files = [home / name for name in ("foreign", "soft", "hard", "state/old")]
    files[-1].touch()
    time.sleep(2.1)  # the tolerance for the file system's clock
    for file in files:
        file.write_text("modified")
    (home / "state/soft").symlink_to(home / "soft")
    (home / "state/hard").hardlink_to(home / "hard")
    assert visit(home, 0) == "2"
    assert [file.stat().st_uid for file in files] == [0, 0, 0, 0]


def test_a_forked_child_runs_the_exit_handlers_of_its_parent(tmp_path):
    program = """
import ctypes, os, sys, distkv
libc = ctypes.CDLL(None)
libc.__cxa_atexit(libc.puts, b"handler", None)
db = distkv.open(sys.argv[1])
if os.fork() == 0: libc.exit(0)
os._exit(os.wait()[1] != 0)
"""
    assert run(program, tmp_path) == "handler"


def test_an_exit_without_finalization_drains():
    program = """
import ctypes, sys, distkv
node = distkv.Node(join=[sys.argv[1]], ephemeral=True, in_memory=True)
print(len(node.client().members()), flush=True)
ctypes.PyDLL(None).exit(0)
"""
    with distkv.Node(partitions=1) as first:
        assert run(program, first.address) == "2"
        assert len(first.client().members()) == 1


def test_a_second_interpreter_is_refused_and_leaves_the_first_alone(tmp_path):
    pytest.importorskip("_testcapi", reason="cpython-tests: this Python lacks its test modules")
    program = """
import _testcapi, sys, distkv
db = distkv.open(sys.argv[1])
_testcapi.run_in_subinterp("try: import distkv\\nexcept ImportError as error: print(error, flush=True)")
print(db.increment("visits"))
"""
    refusal, visits = run(program, tmp_path).splitlines()
    assert "WSGIDaemonProcess" in refusal
    assert visits == "1"


def test_an_idle_client_runs_no_python_code(tmp_path):
    program = """
import sys, threading, distkv
polled, take = threading.Semaphore(0), distkv._native.take_logs
distkv._native.take_logs = lambda debug: polled.release() or take(debug)
db = distkv.connect(sys.argv[1])
print(polled.acquire(timeout=60), all(polled.acquire(timeout=2) for _ in range(40)))
"""
    with distkv.open(tmp_path) as db:
        assert run(program, db.status().address) == "True False"
