"""Programs of several processes: servers that fork first, pools of workers, and their ends."""

from pathlib import Path

import pytest

from conftest import Run, succeeded

# Python's own warning about forking a process with threads is for the program to judge.
QUIET = """
import warnings
warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)
"""

# As gunicorn and its like do with --preload: the application is imported, and has used the store, before the workers are
# forked; each worker reconnects on its first request.
PREFORK = QUIET + """
import contextlib, os, signal, socket, sys, threading
import distkv

node = distkv.Node(sys.argv[1])
parent = distkv.connect(node.address)
parent["by"] = "the parent"
# Others of its threads are in the middle of calls when it forks.
def wait():
    with contextlib.suppress(distkv.Error):
        node.wait_departed()
for _ in range(8):
    threading.Thread(target=wait, daemon=True).start()
listener = socket.create_server(("127.0.0.1", 0))

def work():
    while True:
        connection, _ = listener.accept()
        with connection, connection.makefile("rw") as request:
            parent.update("requests", lambda value: str(int(value or 0) + 1))
            request.write(f"{os.getpid()} {parent['by'].decode()}\\n")

workers = []
for _ in range(3):
    worker = os.fork()
    if worker == 0:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        with listener:
            work()
    workers.append(worker)

answers = []
for _ in range(30):
    with socket.create_connection(listener.getsockname()) as connection:
        answers.append(connection.makefile().readline().split(maxsplit=1))
assert {int(pid) for pid, _ in answers} <= set(workers), answers
assert {by for _, by in answers} == {"the parent\\n"}, answers
for worker in workers:
    os.kill(worker, signal.SIGTERM)
listener.close()
ends = [os.waitstatus_to_exitcode(os.waitpid(worker, 0)[1]) for worker in workers]
print(ends, parent["requests"].decode())
"""

# A program's pool of workers, started in each way that there is. What is needed to reach the store is an address.
POOL = QUIET + """
import multiprocessing, sys
import distkv

def work(job):
    address, number = job
    with distkv.connect(address) as db:
        db[f"job/{number}"] = str(number * number)
        return number

if __name__ == "__main__":
    with distkv.Node() as node, node.client() as db:
        db["before"] = "the pool"
        with multiprocessing.get_context(sys.argv[1]).Pool(3) as pool:
            done = pool.map(work, [(node.address, number) for number in range(12)])
            pool.close()
            pool.join()
        print(done == list(range(12)), len(distkv.Map(db, "job/")))
"""


def test_a_server_that_forks_its_workers(run: Run, tmp_path: Path) -> None:
    assert succeeded(run(PREFORK, str(tmp_path))) == "[0, 0, 0] 30"


@pytest.mark.parametrize("way", ["fork", "spawn", "forkserver"])
def test_a_pool_of_workers(run: Run, tmp_path: Path, way: str) -> None:
    # A file, because `spawn` reads the program anew.
    program = tmp_path / "pool.py"
    program.write_text(POOL)
    runner = f"import runpy, sys; sys.argv = [{str(program)!r}, {way!r}]; runpy.run_path(sys.argv[0], run_name='__main__')"
    assert succeeded(run(runner)) == "True 12"


def test_a_child_may_have_a_node_of_its_own_in_memory(run: Run, tmp_path: Path) -> None:
    program = QUIET + """
import os, sys, distkv
with distkv.open(sys.argv[1] + "/parent") as db:
    db["whose"] = "the parent's"
    for _ in range(5):
        child = os.fork()
        if child == 0:
            with distkv.Node() as node, node.client() as own:
                own["whose"] = "the child's"
                try:
                    distkv.open(sys.argv[1] + "/child")
                except distkv.ForkedError as error:
                    sys.exit(7 if "node on disk" in str(error) else 1)
            sys.exit(1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    print(db["whose"])
"""
    assert succeeded(run(program, str(tmp_path))) == "b\"the parent's\""


# What a program may leave behind when its last line is done: calls that will never come to an end.
PENDING = """
import asyncio, sys, threading, time
import distkv
from distkv import aio

left = distkv.Node(partitions=4)
right = distkv.Node(join=[left.address], in_memory=True)
while left.status().under_replicated or left.status().moves:
    time.sleep(0.02)
right.close()
db = left.client()
entered = threading.Semaphore(0)

def wait_for_ever():
    entered.release()
    try:
        db.put("k", "v", timeout=3600)
    except distkv.Error:
        pass

def wait_in_a_loop_for_ever():
    async def story():
        calls = [asyncio.ensure_future(aio.Client(db).put("k", "v", timeout=3600)) for _ in range(100)]
        await asyncio.sleep(0)
        entered.release()
        await asyncio.gather(*calls, return_exceptions=True)
    asyncio.run(story())

for target in (wait_for_ever, wait_in_a_loop_for_ever):
    threading.Thread(target=target, daemon=True).start()
    entered.acquire()
"""


def test_an_exit_with_calls_under_way(run: Run) -> None:
    done = run(PENDING + "print('end')")
    assert (done.returncode, done.stdout.strip(), done.stderr) == (0, "end", "")


def test_an_exit_by_exception_with_calls_under_way(run: Run) -> None:
    done = run(PENDING + "sys.exit(5)")
    assert (done.returncode, done.stdout.strip(), done.stderr) == (5, "", "")


def test_the_library_may_be_loaded_and_let_go_of_at_any_time(run: Run) -> None:
    """By somebody who comes by ctypes; the interpreter itself lets go of no module."""
    program = """
        import _ctypes, os
        from importlib.util import find_spec
        from pathlib import Path

        (library,) = Path(find_spec("distkv").origin).parent.glob("_native*.so")

        def load_and_let_go():
            for _ in range(20):
                _ctypes.dlclose(_ctypes.dlopen(str(library), os.RTLD_NOW))

        load_and_let_go()
        import distkv
        with distkv.Node(partitions=1) as node, node.client() as db:
            db.put("k", "v")
            load_and_let_go()
            print(db.get("k"))
        load_and_let_go()
    """
    assert succeeded(run(program)) == "b'v'"
