"""Ctrl-C ends a blocking call."""

from pathlib import Path

from conftest import Run, succeeded

# A thread of the program sends the signal once the main thread is inside `blocked`; the program then
# prints how long the call took to end.
FRAME = """
import os, signal, sys, threading, time, traceback
import distkv

# A shell that runs the tests in the background hands them an ignored SIGINT, and Python keeps that.
signal.signal(signal.SIGINT, signal.default_int_handler)

def interrupt():
    main = threading.main_thread().ident
    while all(frame.f_code.co_name != "blocked" for frame, _ in traceback.walk_stack(sys._current_frames()[main])):
        time.sleep(0.01)
    time.sleep(0.3)  # from the first line of `blocked` into the library
    globals()["sent"] = time.monotonic()
    os.kill(os.getpid(), signal.SIGINT)

def expect_interrupt(blocked):
    threading.Thread(target=interrupt, daemon=True).start()
    try:
        blocked()
    except KeyboardInterrupt:
        print(time.monotonic() - sent)
    else:
        print("not interrupted")
"""


def test_while_a_node_starts(run: Run) -> None:
    program = """
def blocked():
    distkv.Node(join=["127.0.0.1:1"], start_timeout=60, in_memory=True)
expect_interrupt(blocked)
"""
    assert float(succeeded(run(FRAME + program))) < 2


def test_an_interrupted_start_leaves_nothing_behind(run: Run, tmp_path: Path) -> None:
    program = """
def blocked():
    distkv.Node(sys.argv[1], join=["127.0.0.1:1"], start_timeout=60)
expect_interrupt(blocked)
# What was used to join is not used to found, unless that is asked for.
with distkv.Node(sys.argv[1], bootstrap=True) as node:
    node.client().put("k", "v")
"""
    assert float(succeeded(run(FRAME + program, str(tmp_path)))) < 2


def test_while_a_put_waits(run: Run) -> None:
    program = """
left = distkv.Node(partitions=4)
right = distkv.Node(join=[left.address], in_memory=True)
db = left.client()
while left.status().under_replicated or left.status().moves:
    time.sleep(0.02)
right.close()
def blocked():
    db.put("k", "v", timeout=60)
expect_interrupt(blocked)
"""
    assert float(succeeded(run(FRAME + program))) < 2


def test_an_interrupted_scan_goes_on_where_it_was(run: Run, tmp_path: Path) -> None:
    program = """
left = distkv.Node(sys.argv[1] + "/left", partitions=4)
right = distkv.Node(sys.argv[1] + "/right", join=[left.address])
db = left.client()
while left.status().under_replicated or left.status().moves:
    time.sleep(0.02)
db.put_many({f"{n:04}": "" for n in range(1500)}, timeout=30)
right.close()
scan = db.scan(keys_only=True, timeout=60)
def blocked():
    next(scan)
expect_interrupt(blocked)
with distkv.Node(sys.argv[1] + "/right", join=[left.address]):
    print(list(scan) == [b"%04d" % n for n in range(1500)])
"""
    took, whole = succeeded(run(FRAME + program, str(tmp_path), timeout=120)).split()
    assert float(took) < 2
    assert whole == "True"


def test_while_an_update_makes_its_change(run: Run) -> None:
    program = """
db = distkv.Node().client()
db.put("k", "before")
def blocked(value):
    time.sleep(60)
    return "after"
expect_interrupt(lambda: db.update("k", blocked))
print(db.get("k").decode())
"""
    took, value = succeeded(run(FRAME + program)).split()
    assert float(took) < 2
    assert value == "before"


def test_while_an_update_waits(run: Run) -> None:
    program = """
left = distkv.Node(partitions=4)
right = distkv.Node(join=[left.address], in_memory=True)
db = left.client()
while left.status().under_replicated or left.status().moves:
    time.sleep(0.02)
right.close()
def blocked():
    db.update("k", lambda value: "v", timeout=60)
expect_interrupt(blocked)
"""
    assert float(succeeded(run(FRAME + program))) < 2


def test_while_a_transaction_runs_its_function(run: Run) -> None:
    program = """
db = distkv.Node().client()
def blocked(tx):
    tx.put("k", "lost")
    time.sleep(60)
expect_interrupt(lambda: db.transact(blocked, timeout=120))
print(db.get("k"))
"""
    outcome, value = succeeded(run(FRAME + program)).splitlines()
    assert outcome != "not interrupted"
    assert value == "None"


def test_while_a_transaction_waits_for_a_read(run: Run) -> None:
    program = """
with distkv.Node(in_memory=True) as node:
    db = distkv.connect(node.address)
def blocked(tx):
    tx.get("k")
expect_interrupt(lambda: db.transact(blocked, timeout=120))
"""
    assert succeeded(run(FRAME + program)) != "not interrupted"


def test_while_a_transaction_validates_its_read(run: Run) -> None:
    program = """
left = distkv.Node(partitions=4)
right = distkv.Node(join=[left.address], in_memory=True)
db = left.client()
while left.status().under_replicated or left.status().moves:
    time.sleep(0.02)
right.close()
def blocked():
    db.transact(lambda tx: tx.get("k"), timeout=120)
expect_interrupt(blocked)
"""
    assert succeeded(run(FRAME + program)) != "not interrupted"


def test_while_a_client_connects(run: Run) -> None:
    # An address of the range for documentation: no answer ever comes from there, or the network says
    # at once that there is no way, and the client goes on trying.
    program = """
def blocked():
    distkv.connect("192.0.2.1:7400", timeout=60)
expect_interrupt(blocked)
"""
    assert float(succeeded(run(FRAME + program))) < 2


def test_while_an_event_loop_waits(run: Run) -> None:
    program = """
import asyncio
from distkv import aio
def blocked():
    async def story():
        await aio.Node(join=["127.0.0.1:1"], start_timeout=60, in_memory=True)
    asyncio.run(story())
expect_interrupt(blocked)
"""
    # There it waits in asyncio, which has frames of its own.
    frame = FRAME.replace('!= "blocked"', '!= "select"')
    assert float(succeeded(run(frame + program))) < 3


def test_a_handler_of_ones_own_may_raise_what_it_likes(run: Run) -> None:
    program = """
class Enough(Exception):
    pass
def enough(*_):
    raise Enough
signal.signal(signal.SIGINT, enough)
def blocked():
    try:
        distkv.Node(join=["127.0.0.1:1"], start_timeout=60, in_memory=True)
    except Enough:
        raise KeyboardInterrupt
expect_interrupt(blocked)
"""
    assert float(succeeded(run(FRAME + program))) < 2


def test_the_library_leaves_the_handlers_alone(run: Run) -> None:
    program = """
        import signal
        everything = [s for s in signal.Signals]
        before = {s: signal.getsignal(s) for s in everything}
        import distkv
        with distkv.Node() as node, node.client() as db:
            db.put("k", "v")
            print({s: signal.getsignal(s) for s in everything} == before)
    """
    assert succeeded(run(program)) == "True"
