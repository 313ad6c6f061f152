"""Transactions: the behaviour that is specific to Python. The conformance scripts cover the rest."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import distkv
import pytest
from conftest import Run, succeeded
from distkv import Check, aio


def test_the_function_runs_on_the_calling_thread(kv: distkv.Client) -> None:
    assert kv.transact(lambda tx: threading.current_thread()) is threading.current_thread()


def test_concurrent_transfers_lose_nothing(kv: distkv.Client, own: bytes) -> None:
    source, target = own + b"source", own + b"target"

    def move(tx: distkv.Transaction) -> int:
        moved = int(tx.get(target) or 0) + 1
        tx.put(source, str(int(tx.get(source) or 0) - 1))
        tx.put(target, str(moved))
        return moved

    with ThreadPoolExecutor(4) as threads:
        results = list(threads.map(lambda _: kv.transact(move, timeout=60), range(40)))
    assert sorted(results) == list(range(1, 41))
    assert kv.get_many([source, target]) == {source: b"-40", target: b"40"}


def test_a_transaction_is_closed_after_its_attempt(db: distkv.Client, own: bytes) -> None:
    attempts: list[distkv.Transaction] = []

    def function(tx: distkv.Transaction) -> None:
        attempts.append(tx)
        tx.put(own + b"copy", tx.get(own) or b"")
        if len(attempts) == 1:
            db.put(own, "changed")

    db.transact(function)
    assert len(attempts) == 2
    for tx in attempts:
        with pytest.raises(distkv.ClosedError):
            tx.put(own, "late")
        with pytest.raises(distkv.ClosedError):
            tx.get(own)


def test_endless_conflicts_end_at_the_timeout(db: distkv.Client, own: bytes) -> None:
    def function(tx: distkv.Transaction) -> None:
        tx.get(own)
        db.increment(own)
        tx.put(own + b"lost", "")

    with pytest.raises(distkv.ConflictError):
        db.transact(function, timeout=1.5)
    assert own + b"lost" not in db


@pytest.mark.parametrize("interrupt", [KeyboardInterrupt, asyncio.CancelledError])
def test_an_interrupt_is_never_retried(db: distkv.Client, own: bytes, interrupt: type[BaseException]) -> None:
    def function(tx: distkv.Transaction) -> None:
        tx.get(own)
        assert db.increment(own) == 1
        tx.get(own + b"other")
        tx.put(own, "lost")
        raise interrupt

    with pytest.raises(interrupt):
        db.transact(function)
    assert db[own] == b"1"


def test_a_caught_write_error_still_fails_the_commit(db: distkv.Client, own: bytes) -> None:
    def function(tx: distkv.Transaction) -> None:
        tx.put(own, "lost")
        with pytest.raises(distkv.InvalidArgumentError):
            tx.put("", "")

    with pytest.raises(distkv.InvalidArgumentError):
        db.transact(function)
    assert own not in db


async def coroutine_function(tx: Any) -> None:
    tx.put("deferred", "")


def generator_function(tx: Any) -> Iterator[None]:
    yield tx.put("deferred", "")


async def async_generator_function(tx: Any) -> AsyncIterator[None]:
    yield tx.put("deferred", "")


async def missing_await(tx: Any) -> object:
    tx.put("deferred", "")
    return coroutine_function(tx)


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (coroutine_function, "distkv.aio"),
        (lambda tx: tx.put("deferred", "") or coroutine_function(tx), "distkv.aio"),
        (generator_function, "generator"),
        (async_generator_function, "generator"),
        (None, "must be callable"),
    ],
)
def test_deferred_code_is_a_type_error(db: distkv.Client, function: Callable[..., Any], message: str) -> None:
    with pytest.raises(TypeError, match=message):
        db.transact(function)
    assert "deferred" not in db


@pytest.mark.parametrize("function", [generator_function, async_generator_function, missing_await, None])
def test_deferred_code_is_a_type_error_in_asyncio(db: distkv.Client, function: Callable[..., Any]) -> None:
    with pytest.raises(TypeError, match=r"nothing was committed|must be callable"):
        asyncio.run(aio.Client(db).transact(function))
    assert "deferred" not in db


@pytest.mark.parametrize("method", ["get", "increment"])
@pytest.mark.parametrize("start", [lambda call: call, asyncio.ensure_future], ids=["bare", "in a task"])
def test_a_call_that_is_not_awaited_prevents_the_commit(
    db: distkv.Client, own: bytes, method: str, start: Callable[[Any], Any]
) -> None:
    calls = []

    async def function(tx: aio.Transaction) -> None:
        tx.put(own, "placed")
        calls.append(start(getattr(tx, method)(own + b"/stock")))

    async def main() -> bool:
        try:
            await aio.Client(db).transact(function)
        except TypeError as error:
            assert f"`{method}`" in str(error)
            return False
        finally:
            await asyncio.gather(*calls, return_exceptions=True)
        return True

    # A task may end in time, and then all writes are committed.
    committed = asyncio.run(main())
    assert not committed or start is asyncio.ensure_future
    assert (own in db, own + b"/stock" in db) == (committed, committed and method == "increment")


def test_asyncio_accepts_a_plain_function(db: distkv.Client, own: bytes) -> None:
    asyncio.run(aio.Client(db).transact(lambda tx: tx.put(own, "1")))
    assert db[own] == b"1"


def test_asyncio_transactions_and_their_reads_run_concurrently(kv: distkv.Client, own: bytes) -> None:
    keys = [own + b"a", own + b"b"]

    async def add(tx: aio.Transaction) -> int:
        values = await asyncio.gather(*map(tx.get, keys))
        assert values[0] == values[1]  # an attempt that sees inconsistent values is retried
        for key in keys:
            tx.put(key, str(int(values[0] or 0) + 1))
        return int(values[0] or 0)

    async def main() -> list[int]:
        db = aio.Client(kv)
        return await asyncio.gather(*(db.transact(add, timeout=60) for _ in range(16)))

    assert sorted(asyncio.run(main())) == list(range(16))


@pytest.mark.parametrize("suspended", [True, False])
def test_cancellation_commits_nothing(kv: distkv.Client, own: bytes, suspended: bool) -> None:
    attempts: list[aio.Transaction] = []

    async def function(tx: aio.Transaction) -> None:
        attempts.append(tx)
        tx.put(own, "lost")
        task = asyncio.current_task()
        assert task is not None
        task.cancel()
        if suspended:
            await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(aio.Client(kv).transact(function))
    (tx,) = attempts
    with pytest.raises(distkv.ClosedError):
        tx.delete(own)
    assert kv.increment(own) == 1


def test_a_forked_child_cannot_use_a_transaction(run: Run) -> None:
    program = """
        import os, warnings, distkv
        warnings.simplefilter("ignore")  # about forking a process with threads
        def function(tx):
            tx.put("k", "parent")
            if child := os.fork():
                assert os.waitpid(child, 0)[1] == 0
        db = distkv.Node().client()
        try:
            db.transact(function, timeout=60)
        except distkv.ForkedError:
            print("forked")
        else:
            print(db["k"].decode())
    """
    assert succeeded(run(program)).split() == ["forked", "parent"]


def test_a_conflict_has_a_check_only_from_a_commit(db: distkv.Client, own: bytes) -> None:
    revision = db.put(own, "1")
    for check, expected in [(Check.absent(own), revision), (Check.prefix(own), None), (Check.range(own), None)]:
        with pytest.raises(distkv.ConflictError) as caught:
            db.commit(iter([Check.absent(own + b"other"), check]), iter([("delete", own)]))
        assert (caught.value.check, caught.value.revision) == (1, expected)
    with pytest.raises(distkv.ConflictError) as caught:
        db.put(own, "2", if_absent=True)
    assert caught.value.check is None


def test_the_number_of_writes_is_limited(db: distkv.Client, own: bytes) -> None:
    writes: list[Any] = [("put", own + b"%d" % n, "") for n in range(10_001)]
    with pytest.raises(distkv.TooLargeError):
        db.commit([], writes)
    with pytest.raises(distkv.TooLargeError):
        db.transact(lambda tx: [tx.put(key, value) for _, key, value in writes])
    assert db.count(own) == 0
    assert len(db.commit([], writes[:-1], timeout=60)) == 10_000
    assert db.count(own, timeout=60) == db.delete_prefix(own, timeout=60) == 10_000


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda db: db.commit([("absent", "a")], []), TypeError),
        (lambda db: db.commit(Check.absent("a"), []), TypeError),
        (lambda db: db.commit([], [Check.absent("a")]), TypeError),
        (lambda db: Check.revision("a", -1), distkv.InvalidArgumentError),
        (lambda db: Check.absent(1), TypeError),
        (lambda db: db.increment("a", 1.5), TypeError),
        (lambda db: db.increment("a", 1 << 63), OverflowError),
        (lambda db: db.delete_prefix(None), TypeError),
        (lambda db: db.transact(lambda tx: tx.get_many("ab")), TypeError),
        (lambda db: db.transact(lambda tx: None, timeout=-1), distkv.InvalidArgumentError),
    ],
)
def test_bad_arguments(db: distkv.Client, call: Callable[[Any], object], error: type[Exception]) -> None:
    with pytest.raises(error):
        call(db)


@pytest.mark.parametrize("value", [5, None, "\ud800"])
def test_an_ignored_error_of_a_write_commits_nothing(kv: distkv.Client, own: bytes, value: Any) -> None:
    def function(tx: distkv.Transaction) -> None:
        tx.put(own, "half")
        with pytest.raises((TypeError, ValueError)):
            tx.put(own + b"other", value)

    with pytest.raises(distkv.InvalidArgumentError, match="refused"):
        kv.transact(function)
    assert kv.get(own) is None


@pytest.mark.parametrize("arguments", [{"by": None}, {"by": 1.5}, {"by": 2**70}, {"keep_ttl": "yes"}])
def test_an_ignored_error_of_an_increment_commits_nothing(kv, own, arguments):
    def function(tx):
        tx.put(own, "half")
        with pytest.raises((TypeError, OverflowError)):
            tx.increment(own + b"other", **arguments)

    with pytest.raises(distkv.InvalidArgumentError, match="refused"):
        kv.transact(function)
    assert kv.get(own) is None


def test_a_lazy_iterator_is_refused(kv: distkv.Client, own: bytes) -> None:
    with pytest.raises(TypeError, match="lazy"):
        kv.transact(lambda tx: map(tx.delete, [own]))


def test_ctrl_c_replaced_by_another_error_is_not_retried(kv: distkv.Client, own: bytes) -> None:
    def function(tx: distkv.Transaction) -> None:
        if tx.get_many([own, own + b"other"])[own] is None:
            kv.put(own, "changed")
            try:
                raise KeyboardInterrupt
            finally:
                raise RuntimeError("clean-up failed")

    with pytest.raises(RuntimeError):
        kv.transact(function)


def test_cancellation_replaced_by_another_error_is_not_retried(kv: distkv.Client, own: bytes) -> None:
    async def function(tx: aio.Transaction) -> None:
        if (await tx.get_many([own, own + b"other"]))[own] is None:
            kv.put(own, "changed")
            task = asyncio.current_task()
            assert task is not None
            task.cancel()
            try:
                await asyncio.Event().wait()
            finally:
                raise RuntimeError("clean-up failed")

    with pytest.raises(RuntimeError):
        asyncio.run(aio.Client(kv).transact(function))
