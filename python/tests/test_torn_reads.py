"""A transaction function that has read inconsistent values ends, and its caller never sees how."""

import asyncio
import contextlib
import functools
import signal
import sys
from collections.abc import Callable
from typing import Any

import distkv
import pytest
from distkv import aio


def is_torn(db: distkv.Client, tx: distkv.Transaction, own: bytes) -> bool:
    """Reads two keys that are always equal. The first run sees them differ."""
    first = tx.get(own + b"a")
    if first is None:
        db.commit([], [("put", own + b"a", "1"), ("put", own + b"b", "1")])
    return first != tx.get(own + b"b")


@pytest.mark.parametrize("caught", [(), (distkv.ConflictError,)])
def test_a_loop_of_reads_runs_again(db: distkv.Client, own: bytes, caught: tuple[type[Exception], ...]) -> None:
    def function(tx: distkv.Transaction) -> bool:
        torn = is_torn(db, tx, own)
        with contextlib.suppress(*caught):
            for _ in range(5000):
                tx.get(own + b"a")
            runs.append(torn)
        return torn

    runs: list[bool] = []
    assert db.transact(function, timeout=60) is False
    assert runs == [False]


@pytest.mark.parametrize("call", [lambda tx: tx.get("k"), lambda tx: tx.put("k", ""), lambda tx: tx.scan(limit=0)])
def test_an_endless_loop_ends_at_the_timeout(db: distkv.Client, call: Callable[[Any], object]) -> None:
    def function(tx: distkv.Transaction) -> None:
        while True:
            call(tx)

    with pytest.raises(distkv.UnavailableError):
        db.transact(function, timeout=0.1)


@pytest.mark.parametrize("kind", [SystemExit, BaseException, RecursionError])
def test_only_a_consistent_run_raises(db: distkv.Client, own: bytes, kind: type[BaseException]) -> None:
    def function(tx: distkv.Transaction) -> None:
        raise kind(is_torn(db, tx, own))

    async def coroutine(tx: aio.Transaction) -> None:
        first = await tx.get(own + b"a")
        if first is not None:
            db.delete_prefix(own)
        raise kind(first != await tx.get(own + b"b"))

    with pytest.raises(kind, match="False"):
        db.transact(function, timeout=60)
    with pytest.raises(kind, match="False"):
        asyncio.run(aio.Client(db).transact(coroutine, timeout=60))


def test_a_refused_commit_of_a_torn_run_is_retried(db: distkv.Client, own: bytes) -> None:
    db.transact(lambda tx: tx.fence(distkv.Fence(b"lock", 0)) if is_torn(db, tx, own) else None, timeout=60)


def exit_without_arguments(number: int, frame: object) -> None:
    del number, frame
    sys.exit(0)


@pytest.mark.parametrize(
    "handler",
    [
        lambda *_: sys.exit(0),
        functools.partial(lambda code, _number, _frame: sys.exit(code), 0),
        exit_without_arguments,
    ],
)
def test_the_exit_of_a_signal_handler_is_not_lost(db: distkv.Client, own: bytes, handler: Any) -> None:
    before = signal.signal(signal.SIGUSR1, handler)
    try:
        with pytest.raises(SystemExit):
            db.transact(lambda tx: is_torn(db, tx, own) and signal.raise_signal(signal.SIGUSR1), timeout=60)
    finally:
        signal.signal(signal.SIGUSR1, before)
