"""Common mistakes with locks and leases work, raise or warn."""

import asyncio
import gc
import json
import os
import socket
import subprocess
import sys

import distkv
import pytest
from distkv import aio

WAIT = 60


def test_a_lock_or_lease_serves_one_block(db, own):
    for held in (db.lock(own, ttl=600), db.lease(600)):
        with held:
            with pytest.raises(distkv.InvalidArgumentError, match="for each block"), held:
                pass
            assert not held.lost
        with pytest.raises(distkv.InvalidArgumentError, match="for each block"), held:
            pass
    released = db.lock(own)
    released.release()
    with pytest.raises(distkv.InvalidArgumentError, match="Mutex"), released:
        pass


def test_an_asyncio_lock_serves_one_block(db, own):
    async def main():
        pending = aio.Client(db).lock(own, ttl=600)
        async with pending as lock:
            for reused, error in [(pending, RuntimeError), (lock, distkv.InvalidArgumentError)]:
                with pytest.raises(error, match="Mutex"):
                    async with reused:
                        pass
            assert not lock.lost

    asyncio.run(main())


@pytest.mark.parametrize("face", ["blocking", "asyncio"])
def test_what_is_held_lasts_without_a_reference(node, db, own, face):
    def calls(client):
        yield client.try_lock(own, ttl=600)
        yield client.campaign(own, "me", ttl=600)

    async def main():
        for call in calls(aio.Client(client)):
            await call
        await aio.Client(client).put(own, "", lease=await aio.Client(client).lease(600))

    with node.client() as client:
        if face == "asyncio":
            asyncio.run(main())
        else:
            assert all(calls(client))
            client.put(own, "", lease=client.lease(600))
        gc.collect()
        # The wait would outlast a release in the background.
        with pytest.raises(distkv.ConflictError):
            db.lock(own, timeout=0.3)
        assert (db.leader(own).value, own in db) == (b"me", True)
    assert db.lock(own, timeout=WAIT).release()
    assert db.campaign(own, "next", timeout=WAIT).release()


def test_a_lock_without_a_reference_keeps_its_client_open(node, db, own):
    fence = distkv.connect(node.address).lock(own, ttl=600).fence
    with pytest.raises(distkv.ConflictError):
        db.lock(own, timeout=0.3)
    assert db.delete(fence.key, if_revision=fence.token)


def test_a_failed_try_as_the_fence_is_refused(db, own):
    writes = [
        lambda client, fence: client.put(own, "1", ttl=600, fence=fence),
        lambda client, fence: client.put(own, "1", fence=fence),
        lambda client, fence: client.delete(own, fence=fence),
        lambda client, fence: client.commit([], [("put", own, "1")], fence=fence),
    ]
    db[own] = "0"
    with db.lock(own, ttl=600):
        for write in writes:
            with pytest.raises(TypeError, match="check that the lock was acquired"):
                write(db, db.try_lock(own))
            with pytest.raises(TypeError, match="check that the lock was acquired"):
                asyncio.run(write(aio.Client(db), db.try_lock(own)))
    assert db[own] == b"0"


def test_a_block_whose_lock_was_lost_raises(db, own):
    async def main():
        async with aio.Client(db).campaign(own, "me", ttl=600) as leadership:
            db.delete(leadership.fence.key)

    with pytest.raises(distkv.ConflictError, match="lost before its block"), db.lock(own, ttl=600) as lock:
        db.delete(lock.fence.key)
    with pytest.raises(distkv.ConflictError, match="lost before its block"):
        asyncio.run(main())
    with pytest.raises(KeyError), db.lock(own, ttl=600) as lock:
        db.delete(lock.fence.key)
        raise KeyError
    with db.lock(own, ttl=600) as lock:
        assert lock.release()


def test_a_cancelled_release_completes(kv, own):
    async def hold(db, kept):
        async with db.lock(own, ttl=600, timeout=WAIT) as lock:
            kept.append(lock)
            asyncio.current_task().cancel()

    async def main():
        db, kept = aio.Client(kv), []
        for _ in range(30):
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(hold(db, kept))

    asyncio.run(main())


def test_closing_a_client_leaves_its_locks_and_leases_and_warns_once(node, db, own):
    program = """if True:
        import distkv, sys
        with distkv.connect(sys.argv[1]) as db:
            locks, lease = [db.lock(sys.argv[2] + name, ttl=600) for name in "ab"], db.lease(600)
            db.put(sys.argv[2], "", lease=lease)
        assert locks[0].lost
    """
    name = os.fsdecode(own)
    command = [sys.executable, "-c", program, node.address, name]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT, check=True)
    assert done.stderr.count("closed while it held a lock") == 1
    assert db.try_lock(name + "a") is None
    assert own in db


def test_the_holder_is_recorded(db, own):
    with db.lock(own, label="é" * 128) as lock:
        assert json.loads(db[lock.fence.key]) == {"host": socket.gethostname(), "pid": os.getpid(), "label": "é" * 128}
    with pytest.raises(distkv.TooLargeError, match="label"):
        db.lock(own, label="x" * 257)


def test_manual_renewal_outlasts_the_ttl(db, own):
    with db.lease(2, manual_renewal=True) as lease, db.lock(own, ttl=2, manual_renewal=True) as lock:
        with db.lease(2.2, manual_renewal=True) as hung:
            while not hung.wait_lost(0.1):
                lease.renew()
                lock.renew()
        db.put(own, "", lease=lease, fence=lock)
