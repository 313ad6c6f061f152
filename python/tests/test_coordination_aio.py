"""Watches, leases and locks in asyncio: the ways to open them, and cancellation."""

import asyncio
import math

import distkv
import pytest
from distkv import aio

WAIT = 60


@pytest.fixture(params=["embedded", "thin"])
def run(request, node):
    """Runs a coroutine function with a client."""

    async def main(function):
        client = node.client() if request.param == "embedded" else distkv.connect(node.address, timeout=30)
        async with asyncio.timeout(2 * WAIT), aio.Client(client) as db:
            await function(db)

    return lambda function: asyncio.run(main(function))


def test_context_managers(run, own):
    async def main(db):
        async with db.watch(own) as watch, db.lock(own, ttl=600) as lock:
            async with db.lease(600) as lease:
                await db.put(own, "1", lease=lease, fence=lock)
                assert (await db.ttl(own)).leased
                assert not await lease.wait_lost(0.01)
                assert await db.try_lock(own) is None
            assert [(await anext(watch)).value for _ in range(2)] == [b"1", None]
            assert await watch.next(0) is None
            assert await watch.next(0.01) is None
            with pytest.raises(distkv.InvalidArgumentError, match="timeout"):
                await watch.next(math.nan)
        assert lock.lost and lease.lost and watch.closed
        async with await db.try_lock(own) as again:
            assert again.token > lock.token
        with pytest.raises(distkv.ConflictError, match="lock"):
            await db.delete(own, fence=lock.fence)

    run(main)


def test_a_watch_can_be_iterated_directly(run, own):
    async def main(db):
        await db.put(own, "1")
        values = []
        async for event in db.watch(own, initial=True):
            values.append(event.value)
            if len(values) == 2:
                break
            await db.put(own, "2")
        assert values == [b"1", b"2"]

    run(main)


def test_closing_the_watch_ends_iteration_and_closing_the_client_raises(run, own):
    async def collect(watch):
        return [event async for event in watch]

    async def main(db):
        first, second, lock = await db.watch(own), await db.watch(own), await db.lock(own)
        ended, failed = asyncio.create_task(collect(first)), asyncio.create_task(collect(second))
        lost = asyncio.create_task(lock.wait_lost())
        await asyncio.sleep(0)
        await first.close()
        assert await ended == []
        with pytest.raises(distkv.ClosedError):
            async with lock:
                await db.close()
        with pytest.raises(distkv.ClosedError):
            await failed
        assert await lost and await lock.wait_lost()

    run(main)


def test_cancellation_loses_no_event(run, own):
    async def main(db):
        async def write():
            for n in range(200):
                await db.put(own, str(n))

        async with db.watch(own) as watch:
            writer, seen, cancelled = asyncio.create_task(write()), [], 0
            while len(seen) < 200:
                reader = asyncio.create_task(watch.next())
                for _ in range(1 + cancelled % 4):
                    await asyncio.sleep(0)
                reader.cancel()
                await asyncio.wait([reader])
                if reader.cancelled():
                    cancelled += 1
                else:
                    seen.append(int(reader.result().value))
            await writer
        assert seen == list(range(200))
        assert cancelled

    run(main)


def test_a_cancelled_waiter_does_not_keep_the_lock(run, own):
    async def main(db):
        # The delays spread the cancellations over the steps of the acquisition.
        for delay in [0, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.02] * 3:
            holder = await db.lock(own, ttl=600, timeout=WAIT)
            waiter = asyncio.create_task(db.lock(own, ttl=600))
            await asyncio.sleep(0)
            await holder.release()
            await asyncio.sleep(delay)
            waiter.cancel()
            await asyncio.wait([waiter])
            if not waiter.cancelled():
                assert await waiter.result().release()
        assert await (await db.lock(own, timeout=WAIT)).release()

    run(main)


def test_cancelling_the_holder_releases_the_lock(run, own):
    async def main(db):
        elected = asyncio.Event()

        async def lead():
            async with db.campaign(own, "a", ttl=600) as leadership:
                elected.set()
                await leadership.wait_lost()

        leader = asyncio.create_task(lead())
        await elected.wait()
        leader.cancel()
        with pytest.raises(asyncio.CancelledError):
            await leader
        assert await db.leader(own) is None

    run(main)
