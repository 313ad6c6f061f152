"""A snapshot reads one instant, and holds up no writer."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import distkv
import pytest

ACCOUNTS = [f"account/{n:02}" for n in range(40)]


@pytest.fixture
def node():
    """A new one for each test."""
    with distkv.Node(partitions=4) as node:
        yield node


def test_reads_ignore_later_writes(kv, own):
    first, second, third = (own + name for name in (b"1", b"2", b"3"))
    kv.put_many({first: "old", second: "old"})
    with kv.snapshot() as view:
        kv.batch([("put", first, "new"), ("delete", second), ("put", third, "new")])
        assert view.get(first) == b"old"
        assert view.get(third, "absent") == "absent"
        assert second in view
        assert view.get_many([first, third]) == {first: b"old", third: None}
        assert list(view.scan(own)) == [(first, b"old"), (second, b"old")]
        assert list(view.scan(own, after=second, reverse=True, keys_only=True)) == [first]
        assert view.count(own) == 2
    with pytest.raises(distkv.ClosedError):
        view.get(first)


def test_more_keys_than_a_transaction_can_read(db):
    for start in range(0, 12_000, 4000):
        db.put_many({f"row/{n:05}": "1" for n in range(start, start + 4000)})
    with db.snapshot() as view:
        db.delete_prefix("row/")
        assert sum(int(value) for _, value in view.scan("row/")) == 12_000


def test_transfers_between_partitions_are_seen_whole():
    stopped = threading.Event()

    def transfer(db, position):
        while not stopped.is_set():
            position += 1
            source, target = ACCOUNTS[position % 40], ACCOUNTS[(position + 7) % 40]
            db.commit([], [("add", source, -1), ("add", target, 1)], timeout=30)

    with distkv.Node(partitions=8) as node, node.client() as db, ThreadPoolExecutor() as pool:
        db.put_many(dict.fromkeys(ACCOUNTS, "100"))
        writers = [pool.submit(transfer, db, position) for position in (0, 20)]
        states = set()
        try:
            while len(states) < 10 and not any(writer.done() for writer in writers):
                with db.snapshot(timeout=30) as view:
                    balances = tuple(int(value) for _, value in view.scan("account/"))
                assert sum(balances) == 4000
                states.add(balances)
        finally:
            stopped.set()
        for writer in writers:
            writer.result()


def test_a_slow_report_in_a_transaction_runs_again_without_reserving(db):
    db.put("total", "0")
    seen = []

    def report(tx):
        seen.append(tx.get("total"))
        time.sleep(0.02)
        tx.get("other")
        # This would wait for a reservation, and conflict with any attempt that reads the present.
        db.increment("total", timeout=0.4)
        return seen[-1]

    assert db.transact(report, timeout=30) == b"1"
    assert seen == [b"0", b"1"]


def test_one_caller_cannot_open_snapshots_without_limit(db):
    views = []
    with pytest.raises(distkv.OverloadedError, match="too many snapshots"):
        views.extend(db.snapshot(timeout=1) for _ in range(2000))
    db.put("writes", "go on")
    for view in views:
        view.close()
    with db.snapshot(timeout=30) as view:
        assert view.get("writes") == b"go on"


def test_a_json_map_reads_a_snapshot(db):
    users = distkv.JsonMap(db, "users/")
    users["ada"] = {"admin": True}
    with db.snapshot() as view:
        del users["ada"]
        assert dict(users.within(view)) == {"ada": {"admin": True}}
        with pytest.raises(distkv.InvalidArgumentError, match="can only be read"):
            users.within(view)["bob"] = {}


def test_asyncio():
    async def main():
        async with await distkv.aio.connect(":memory:") as db:
            await db.put("key", "old")
            async with await db.snapshot() as view:
                await db.put("key", "new")
                return await view.get("key"), [pair async for pair in view.scan("k")]

    assert asyncio.run(main()) == (b"old", [(b"key", b"old")])
