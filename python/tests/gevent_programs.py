"""The programs of test_gevent.py: `gevent_programs.py NAME [patched]`. Most would hang if a call blocked the hub."""

import sys

import gevent
import gevent.event
import gevent.monkey
import gevent.os

if sys.argv[2:] == ["patched"]:
    gevent.monkey.patch_all()

import logging
import os
import tempfile
import time

import distkv


def gather(greenlets):
    greenlets = list(greenlets)
    gevent.joinall(greenlets, raise_error=True)
    return [greenlet.get() for greenlet in greenlets]


def started(function, *arguments):
    greenlet = gevent.spawn(function, *arguments)
    gevent.sleep(0.05)
    assert not greenlet.dead
    return greenlet


def expires(function, *arguments):
    with gevent.Timeout(0.05, False):
        function(*arguments)
        raise AssertionError("the call returned")


def waiting(node, db):
    with db.watch("key") as watch, db.lock("lock") as lock, db.lease() as lease:
        event, successor, lost = started(next, watch), started(db.lock, "lock"), started(lease.wait_lost)
        db["key"] = "value"
        assert event.get().value == b"value"
        assert watch.next(0.02) is None
        lock.release()
        assert successor.get().token > lock.token and successor.get().release()
        lease.revoke()
        assert lost.get() is True
        rest = started(list, watch)
    assert rest.get() == []


def many_greenlets(node, db):
    descriptors = len(os.listdir("/proc/self/fd"))
    watches = [db.watch(f"key/{n}") for n in range(1000)]
    events = [gevent.spawn(next, watch) for watch in watches]
    gevent.sleep(0.05)
    assert len(os.listdir("/proc/self/fd")) < descriptors + 20
    with distkv.connect(node.address, timeout=60) as thin:
        gather(gevent.spawn(thin.put, f"key/{n}", str(n)) for n in reversed(range(1000)))
        assert [event.value for event in gather(events)] == [b"%d" % n for n in range(1000)]
        assert sorted(gather(gevent.spawn(thin.increment, "counter") for _ in range(300))) == list(range(1, 301))


def callbacks(node, db):
    def transfer(tx):
        balance = int(tx.get("balance") or 0)
        gevent.sleep(0)
        tx.put("balance", str(balance + 1))

    def add(value):
        db.put("nested", bytes(40_000))
        return str(int(value or 0) + 1)

    mutex = distkv.Mutex(db, "mutex")

    def work(n):
        with mutex:
            db.put("guarded", str(int(db.get("guarded") or 0) + 1))
        db.transact(transfer, timeout=60)
        db.update("total", add, timeout=60)
        db.put_many((f"copy/{n}/{m}", str(db.increment("copies", timeout=60))) for m in range(2))

    gather(gevent.spawn(work, n) for n in range(30))
    assert (db["balance"], db["total"], db.count("copy/")) == (b"30", b"30", 60)
    assert db["guarded"] == b"30"


def shared_scan(node, db):
    db.update((f"{n:05}", "") for n in range(20_000))
    with distkv.connect(node.address, timeout=60) as thin:
        scan = thin.scan(keys_only=True)
        assert sorted(key for keys in gather(gevent.spawn(list, scan) for _ in range(5)) for key in keys) == list(db)


def cancellation(node, db):
    def blocked(tx):
        tx.put("uncommitted", "")
        db.lock("lock")

    with db.lock("lock", ttl=600), db.watch("key") as watch:
        expires(db.lock, "lock")
        expires(db.transact, blocked)
        expires(next, watch)
        victims = [gevent.spawn(db.lock, "lock", ttl=600) for _ in range(50)] + [started(next, watch)]
        gevent.killall(victims)
        assert all(isinstance(victim.value, gevent.GreenletExit) for victim in victims)
        db["key"] = "value"
        assert next(watch).value == b"value"
    assert db.lock("lock", timeout=30).release()
    assert "uncommitted" not in db


def opening_and_closing(node, db):
    def yielding(function, *arguments):
        other = gevent.spawn(int)
        result = function(*arguments)
        assert other.dead, function
        return result

    with tempfile.TemporaryDirectory() as directory:
        store = yielding(distkv.open, directory)
        yielding(yielding(distkv.connect, store.status().address).close)
        with store.watch("key") as watch:
            waiter = started(lambda: raised(next, watch))
            yielding(store.close)
            assert isinstance(waiter.get(), distkv.ClosedError | distkv.CancelledError)
        closing = gevent.spawn(distkv.open(directory).close)
        gevent.sleep(0)
        closing.kill()
        distkv.open(directory).close()
    other = distkv.Node(partitions=1)
    address = other.address
    yielding(other.close)
    expires(lambda: distkv.Node(join=address, in_memory=True))


def raised(function, *arguments):
    try:
        function(*arguments)
    except distkv.Error as error:
        return error


def hub_and_threads(node, db):
    def in_thread(n):
        return gather(gevent.spawn(db.increment, f"thread/{n}") for _ in range(20))

    result = gevent.event.AsyncResult()
    gevent.get_hub().loop.run_callback(lambda: result.set(db.increment("hub")))
    assert result.get() == 1
    threads = [gevent.get_hub().threadpool.spawn(in_thread, n) for n in range(3)]
    assert [sorted(thread.get()) for thread in threads] == [list(range(1, 21))] * 3


def fork(node, db):
    with db.watch("key") as watch:
        event = started(next, watch)
        pid = gevent.os.fork_and_watch()
        if pid == 0:
            with distkv.connect(node.address, timeout=30) as own:
                own["key"] = "from the child"
                gevent.sleep(0.1)
            os._exit(0)
        assert event.get().value == b"from the child"
        assert gevent.os.waitpid(pid, 0) == (pid, 0)


def logs(node, db):
    messages = []
    handler = logging.Handler()
    handler.emit = lambda record: messages.append(record.getMessage())
    logging.getLogger("distkv.audit").addHandler(handler)
    logging.getLogger("distkv.audit").setLevel(logging.INFO)
    db.add_user("while-open")
    deadline = time.monotonic() + 30
    while not any("while-open" in message for message in messages):
        assert time.monotonic() < deadline
        gevent.sleep(0.01)
    db.add_user("before-close")
    db.close()
    node.close()
    assert any("before-close" in message for message in messages)
    assert gevent.wait(timeout=30)


def worker(node, db):
    queue, stop = db.queue("mail"), gevent.event.Event()
    working = started(lambda: queue.work(lambda job: gevent.sleep(0.01), concurrency=4, stop=stop))
    queue.put_many(["job"] * 8)
    while db.queues():
        gevent.sleep(0.01)
    stop.set()
    working.get()
    started(queue.work, print).kill()


def exit_while_waiting(node, db):
    for n in range(20):
        gevent.spawn(next, db.watch(str(n)))
    started(node.wait_departed)


if __name__ == "__main__":
    main_node = distkv.Node(partitions=2)
    main_db = main_node.client()
    globals()[sys.argv[1]](main_node, main_db)
    print("done")
