"""Mappings skip the keys of locks, elections and queues, unless their prefix names them."""

import asyncio
from collections.abc import Callable, Iterator

import distkv
import pytest
from distkv import aio

# One on each side of every reserved prefix.
KEYS = [b"A", b"_f", b"_m", b"page"]
# A lock, an election, and the two keys of a job.
RESERVED = 4


@pytest.fixture
def db() -> Iterator[distkv.Client]:
    with distkv.Node(partitions=2) as node, node.client() as client:
        client.put_many(dict.fromkeys(KEYS, b"v"))
        client.queue("mail").put("to Ada")
        with client.lock("billing", ttl=600), client.campaign("leader", "me", ttl=600):
            yield client


def pop_all(db: distkv.Client) -> None:
    assert [db.popitem()[0] for _ in KEYS] == KEYS
    with pytest.raises(KeyError):
        db.popitem()


async def pop_all_async(db: aio.Client) -> None:
    assert [key async for key in db.keys()] == KEYS  # noqa: SIM118
    assert [key async for key, _ in db.items()] == KEYS
    assert [(await db.popitem())[0] for _ in KEYS] == KEYS
    with pytest.raises(KeyError):
        await db.popitem()


def delete_each(db: distkv.Client) -> None:
    for key in db:
        del db[key]


@pytest.mark.parametrize(
    "empty",
    [
        lambda db: db.clear(),
        lambda db: db.clear(keep_locks=True),
        lambda db: db.clear(keep_jobs=True),
        lambda db: asyncio.run(aio.Client(db).clear()),
        lambda db: asyncio.run(pop_all_async(aio.Client(db))),
        pop_all,
        delete_each,
    ],
)
def test_emptying_a_mapping_leaves_them(db: distkv.Client, empty: Callable[[distkv.Client], None]) -> None:
    empty(db)
    assert (len(db), bool(distkv.Map(db)), db.count()) == (0, False, RESERVED)
    assert (db.try_lock("billing"), db.queue("mail").stats().ready) == (None, 1)


def test_views_skip_them(db: distkv.Client) -> None:
    assert (len(db), list(db), list(reversed(db))) == (len(KEYS), KEYS, KEYS[::-1])
    assert dict(db.items()) == dict.fromkeys(KEYS, b"v")
    assert list(distkv.Map(db, "_")) == [b"f", b"m"]


def test_a_prefix_can_name_them(db: distkv.Client) -> None:
    assert list(distkv.Map(db, "_locks/")) == [b"billing"]
    jobs = distkv.Map(db, "_queues/mail/")
    jobs.clear(keep_jobs=True)
    assert len(jobs) == 2
    jobs.clear()
    assert db.queue("mail").stats().ready == 0
