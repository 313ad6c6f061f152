"""A process at its limit of threads or descriptors loses nothing, and works again when the shortage ends."""

import os
import resource
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import distkv
import pytest
from conftest import succeeded
from instances import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit, and a limit that counts threads")

NOBODY = 65534
# The limit of threads does not apply to root.
UNPRIVILEGED = f"""
import os, resource, sys, distkv
if os.getuid() == 0:
    os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY})
"""
# Each line of its input names a resource and its new soft limit.
INSTANCE = """
root, name, *join = sys.argv[1:]
with distkv.Node(f"{root}/{name}", join=join, partitions=8, tls_dir=f"{root}/node", memory_limit="16MiB") as node:
    print(node.address, flush=True)
    for line in sys.stdin:
        kind, soft = map(int, line.split())
        resource.setrlimit(kind, (soft, resource.getrlimit(kind)[1]))
        print("set", flush=True)
"""
SHORTAGE_SECONDS = 4
RECOVERY_SECONDS = 10


@pytest.fixture
def root():
    with tempfile.TemporaryDirectory() as path:
        for arguments in ["ca ca", "node 127.0.0.1 --ca ca --out node", "client root --ca ca --out root"]:
            command = [sys.executable, "-m", "distkv", "certs", *arguments.split()]
            subprocess.run(command, cwd=path, check=True, timeout=60)
        if os.getuid() == 0:
            subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", path], check=True)
        yield Path(path)


def start(stack, root, name, join):
    command = [sys.executable, "-c", UNPRIVILEGED + INSTANCE, root, name, *join]
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    return process, process.stdout.readline().strip()


def set_limits(processes, limits):
    for process in processes:
        for kind, soft in limits.items():
            print(kind, soft, file=process.stdin, flush=True)
            assert process.stdout.readline() == "set\n"


@contextmanager
def load(db, acknowledged):
    """Writes enough to fill memtables and log segments, and reads and deletes so that nodes go to their disks."""
    stop = threading.Event()

    def work(worker):
        number = 0
        while not stop.wait(0.01):
            key, value, number = f"{worker}/{number}".encode(), os.urandom(30_000), number + 1
            with suppress(distkv.Error):
                db.put(key, value, timeout=1)
                acknowledged[key] = value
                db.get(f"{worker}/{number // 2}", timeout=1)
                db.delete(f"{worker}/{number // 2}/absent", timeout=1)

    threads = [threading.Thread(target=work, args=(f"{len(acknowledged)}-{n}",)) for n in range(4)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def test_a_tls_cluster_under_load_recovers_from_each_shortage(root):
    threads, descriptors = {resource.RLIMIT_NPROC: 1}, {resource.RLIMIT_NOFILE: 3}
    with ExitStack() as stack:
        first, address = start(stack, root, "n0", [])
        others = [start(stack, root, f"n{n}", [address]) for n in (1, 2)]
        processes, addresses = zip((first, address), *others, strict=True)
        db, acknowledged = stack.enter_context(distkv.connect(address, tls_dir=root / "root", timeout=30)), {}

        def works():
            for each in addresses:
                with distkv.connect(each, tls_dir=root / "root", timeout=2) as new:
                    new.put_many({f"probe {n}": "value" for n in range(32)}, by_partition=True)
            return db.health()

        until(works)
        for shortage in (threads, descriptors, threads | descriptors):
            with load(db, acknowledged):
                enough = len(acknowledged) + 100
                until(lambda enough=enough: len(acknowledged) > enough)
                set_limits(processes, shortage)
                time.sleep(SHORTAGE_SECONDS)
                set_limits(processes, {kind: resource.getrlimit(kind)[0] for kind in shortage})
            until(works, RECOVERY_SECONDS)
            assert all(db.get(key) == value for key, value in acknowledged.items())
        assert [process.poll() for process in processes] == [None] * 3


def test_a_node_keeps_serving_while_no_thread_can_start(run, root):
    program = """
values = {str(n): os.urandom(2000) for n in range(15_000)}
with distkv.open(sys.argv[1], memory_limit="16MiB") as db:
    for start in range(0, len(values), 500):
        db.put_many({str(n): values[str(n)] for n in range(start, start + 500)})
with distkv.open(sys.argv[1], memory_limit="16MiB") as db:
    resource.setrlimit(resource.RLIMIT_NPROC, (1, 1))
    for n in range(0, len(values), 15):
        assert db.get(str(n)) == values[str(n)] and db.delete(str(n))
    db.backup(sys.argv[1] + ".backup")
    print(db.count(), bool(db.health()))
"""
    assert succeeded(run(UNPRIVILEGED + program, str(root / "data"))) == "14000 True"


def test_an_open_fails_cleanly_at_any_number_of_free_threads(run, root):
    program = """
import itertools
hard = resource.getrlimit(resource.RLIMIT_NPROC)[1]
for limit in itertools.count(1):
    resource.setrlimit(resource.RLIMIT_NPROC, (limit, hard))
    try:
        db = distkv.open(sys.argv[1])
        break
    except distkv.OverloadedError as error:
        assert "cannot start a thread" in str(error), error
db.put("key", "value")
db.close()
print(limit > 5)
"""
    assert succeeded(run(UNPRIVILEGED + program, str(root / "data"))) == "True"


def test_a_fork_at_the_limit_of_threads_does_not_abort(run, root):
    program = """
import contextlib
distkv.open(sys.argv[1]).close()
soft, hard = resource.getrlimit(resource.RLIMIT_NPROC)
resource.setrlimit(resource.RLIMIT_NPROC, (1, hard))
with contextlib.suppress(BlockingIOError):
    os.fork()
resource.setrlimit(resource.RLIMIT_NPROC, (soft, hard))
with distkv.open(sys.argv[1]) as db:
    print(db.increment("visits"))
"""
    assert succeeded(run(UNPRIVILEGED + program, str(root / "data"))) == "1"


def test_an_asyncio_program_ends_cleanly_at_the_limit_of_threads(run, root):
    program = """
async def main():
    async with distkv.aio.open(sys.argv[1]) as db:
        resource.setrlimit(resource.RLIMIT_NPROC, (1, 1))
        print(await db.increment("visits"))
asyncio.run(main())
"""
    assert succeeded(run("import asyncio, distkv.aio" + UNPRIVILEGED + program, str(root / "data"))) == "1"
