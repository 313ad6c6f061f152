"""`distkv.Mutex` and `distkv.aio.Mutex`."""

import asyncio
import math
from concurrent.futures import ThreadPoolExecutor

import distkv
import pytest
from distkv import aio

WAIT = 60


def test_threads_lose_no_update(db, own):
    mutexes = [distkv.Mutex(db, own, ttl=600) for _ in range(2)]

    def add(number):
        with mutexes[number % 2]:
            db[own] = str(int(db.get(own, 0)) + 1)

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(add, range(40)))
    assert db[own] == b"40"


def test_it_has_the_interface_of_a_threading_lock(db, own):
    mutex, other = distkv.Mutex(db, own, ttl=600), distkv.Mutex(db, own)
    assert mutex.acquire(blocking=False)
    db.put(own, "", fence=mutex.fence)
    for contender in (mutex, other):
        assert contender.locked()
        assert not contender.acquire(False) and not contender.acquire(timeout=0.01)
    with pytest.raises(RuntimeError, match="not held"):
        other.release()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(mutex.release).result()
    assert not mutex.locked() and other.acquire(timeout=WAIT)
    other.release()
    for arguments in [(False, 1), (True, -2), (True, math.nan)]:
        with pytest.raises(ValueError, match="timeout"):
            mutex.acquire(*arguments)


def test_a_loss_is_raised_unless_the_block_raises(db, own):
    mutex = distkv.Mutex(db, own, ttl=600)
    with pytest.raises(distkv.ConflictError, match="lost"), mutex as lock:
        del db[lock.fence.key]
        assert not mutex.acquire(False)
    with pytest.raises(ZeroDivisionError), mutex as lock:
        del db[lock.fence.key]
        raise ZeroDivisionError


def test_the_wrong_kind_of_client_is_refused(db):
    for mutex, client in [(distkv.Mutex, aio.Client(db)), (aio.Mutex, db)]:
        with pytest.raises(TypeError, match="client must be"):
            mutex(client, "name")


def test_tasks_lose_no_update(db, own):
    async def add(client, mutex):
        async with mutex:
            await client.put(own, str(int(await client.get(own, 0)) + 1))

    async def main(client):
        mutexes = [aio.Mutex(client, own, ttl=600) for _ in range(2)]
        await asyncio.gather(*(add(client, mutex) for mutex in mutexes * 20))

    asyncio.run(main(aio.Client(db)))
    assert db[own] == b"40"


def test_it_is_free_after_a_cancelled_wait_and_a_release_without_await(db, own):
    async def main(client):
        mutex, other = aio.Mutex(client, own, ttl=600), aio.Mutex(client, own, ttl=600)
        assert await mutex.acquire(blocking=False) and await other.locked()
        for contender in (mutex, other):
            assert not await contender.acquire(False)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(contender.acquire(), 0.01)
        mutex.release()
        assert await other.acquire(timeout=WAIT)
        await client.delete(other.fence.key)
        with pytest.raises(distkv.ConflictError, match="lost"):
            await other.release()

    asyncio.run(main(aio.Client(db)))
