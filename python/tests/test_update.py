"""update: read, change, write, until nobody has come in between."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import distkv
import pytest


def test_a_value_is_changed(kv: distkv.Client, own: bytes) -> None:
    seen: list[bytes | None] = []

    def change(value: bytes | None) -> str:
        seen.append(value)
        return "first" if value is None else value.decode() + "!"

    revisions = [kv.update(own, change) for _ in range(3)]
    assert seen == [None, b"first", b"first!"]
    assert kv.get_entry(own) == distkv.Entry(b"first!!", revisions[2], "linearizable")
    assert revisions == sorted(set(revisions))  # type: ignore[type-var]


def test_none_leaves_it(kv: distkv.Client, own: bytes) -> None:
    assert kv.update(own, lambda value: None) is None
    assert kv.get(own) is None
    revision = kv.put(own, b"\0")
    assert kv.update(own, lambda value: None) is None
    assert kv.get_entry(own) == distkv.Entry(b"\0", revision, "linearizable")
    assert kv.update(own, lambda value: b"") is not None
    assert kv.get(own) == b""


def test_what_the_change_raises_comes_out(kv: distkv.Client, own: bytes) -> None:
    class Refused(Exception):
        pass

    refused = Refused("no")

    def change(value: bytes | None) -> bytes:
        raise refused

    revision = kv.put(own, "before")
    with pytest.raises(Refused) as caught:
        kv.update(own, change)
    assert caught.value is refused
    with pytest.raises(ZeroDivisionError):
        kv.update(own, lambda value: str(1 // 0))
    assert kv.get_entry(own) == distkv.Entry(b"before", revision, "linearizable")


@pytest.mark.parametrize("bad", [1, ["v"], False])
def test_a_change_to_something_that_is_no_value(db: distkv.Client, bad: Any) -> None:
    with pytest.raises(TypeError, match=f"the result of change must be .*not `{type(bad).__name__}`"):
        db.update("no value", lambda value: bad)
    assert db.get("no value") is None


def test_a_change_that_cannot_be_called(db: distkv.Client) -> None:
    bad: Any = b"value"
    with pytest.raises(TypeError, match="change must be callable, not `bytes`"):
        db.update("k", bad)
    with pytest.raises(TypeError, match="argument"):
        db.update("k", lambda: b"")  # type: ignore[misc, arg-type]
    assert db.get("k") is None


def test_a_change_to_something_too_large(db: distkv.Client) -> None:
    with pytest.raises(distkv.TooLargeError, match="value is too large"):
        db.update("too large", lambda value: bytes(8 * 1024 * 1024 + 1))
    assert db.get("too large") is None


def test_nobodys_change_is_lost(kv: distkv.Client, own: bytes) -> None:
    def work(_: int) -> None:
        for _ in range(20):
            kv.update(own, lambda value: str(int(value or 0) + 1), timeout=60)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(work, range(8)))
    assert kv.get(own) == b"160"


def test_it_begins_anew_if_somebody_comes_in_between(kv: distkv.Client, own: bytes) -> None:
    seen: list[bytes | None] = []

    def change(value: bytes | None) -> bytes:
        seen.append(value)
        if len(seen) == 1:
            kv.put(own, "theirs")
        if len(seen) == 2:
            kv.delete(own)
        return (value or b"nothing") + b", and ours"

    kv.update(own, change)
    assert seen == [None, b"theirs", None]
    assert kv.get(own) == b"nothing, and ours"


def test_the_time_is_up_at_some_point(db: distkv.Client) -> None:
    def change(value: bytes | None) -> bytes:
        time.sleep(0.01)
        db.put("slow", value or b"first")
        return b"never"

    began = time.monotonic()
    with pytest.raises(distkv.ConflictError):
        db.update("slow", change, timeout=1.5)
    # It ends when another pause, of up to 0.2 s, would reach into the last third of the timeout.
    assert 0.75 < time.monotonic() - began < 5
    assert db.get("slow") == b"first"


def test_a_change_may_use_the_store(kv: distkv.Client, own: bytes) -> None:
    kv.put(own + b"other", "7")

    def change(value: bytes | None) -> bytes:
        kv.update(own + b"inner", lambda inner: (inner or b"") + b"x")
        assert list(kv.scan(prefix=own + b"inner")) == [(own + b"inner", b"x")]
        return kv.get(own + b"other") or b"absent"

    kv.update(own, change)
    assert kv.get(own) == b"7"
    assert kv.get(own + b"inner") == b"x"


def test_a_change_is_made_on_the_thread_that_asked(db: distkv.Client) -> None:
    mine = threading.RLock()
    threads = []

    def change(value: bytes | None) -> bytes:
        with mine:
            threads.append(threading.current_thread())
        return b"done"

    with mine:
        db.update("mine", change)
    assert threads == [threading.current_thread()]


def test_changes_that_take_their_time_hold_nobody_up(db: distkv.Client) -> None:
    # More of them than the node has threads.
    inside, leave = threading.Semaphore(0), threading.Event()

    def change(value: bytes | None) -> bytes:
        inside.release()
        assert leave.wait(60)
        return b"done"

    with ThreadPoolExecutor(8) as pool:
        try:
            slow = [pool.submit(db.update, f"slow {n}", change, timeout=60) for n in range(8)]
            for _ in slow:
                assert inside.acquire(timeout=30)
            for n in range(50):
                db.put(f"quick {n}", "v", timeout=1)
                assert db.get(f"quick {n}", timeout=1) == b"v"
        finally:
            leave.set()
        assert all(done.result() for done in slow)
    assert set(db.get_many(f"slow {n}" for n in range(8)).values()) == {b"done"}


def test_a_change_may_close_the_client(node: distkv.Node) -> None:
    client = node.client()

    def change(value: bytes | None) -> bytes:
        client.close()
        return b"never"

    with pytest.raises(distkv.CancelledError):
        client.update("closing", change)
    with node.client() as client:
        assert client.get("closing") is None


def test_a_change_may_close_the_node() -> None:
    node = distkv.Node()
    client = node.client()

    def change(value: bytes | None) -> bytes:
        node.close()
        return b"never"

    began = time.monotonic()
    with pytest.raises((distkv.ClosedError, distkv.CancelledError)):
        client.update("closing", change)
    assert time.monotonic() - began < 4
