"""Common mistakes with locks and leases work, raise or warn."""

import asyncio
import json
import os
import socket
import subprocess
import sys

import distkv
import pytest
from conftest import succeeded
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


@pytest.mark.parametrize("take", [lambda db: db.lock("x"), lambda db: db.campaign("x", ""), lambda db: db.lease()])
def test_dropping_what_is_held_warns(db, take):
    async def main():
        await take(aio.Client(db))

    with pytest.warns(RuntimeWarning, match="keep it in a variable") as warned:
        take(db)
        asyncio.run(main())
    assert [warning.filename for warning in warned] == [__file__] * 2
    with pytest.warns(RuntimeWarning), pytest.raises(ZeroDivisionError):
        print(take(db), 1 / 0)


def test_a_failed_try_as_the_fence_warns(db, own):
    def writes(client, **fence):
        yield client.put(own, "1", ttl=600, **fence)
        yield client.put(own, "1", **fence)
        yield client.delete(own, **fence)
        yield client.commit([], [("put", own, "1")], **fence)

    async def main(**fence):
        list(writes(db, **fence))
        for write in writes(aio.Client(db), **fence):
            await write

    with db.lock(own, ttl=600), pytest.warns(RuntimeWarning, match="not fenced") as warned:
        asyncio.run(main(fence=db.try_lock(own)))
    assert [warning.filename for warning in warned] == [__file__] * 8
    asyncio.run(main())


def test_an_optional_fence_does_not_warn_without_a_failed_try(run):
    succeeded(run("import distkv; distkv.Node().client().put('key', '', fence=None)"))


def test_clear_keeps_locks_or_warns_once(run):
    program = """
        import asyncio, sys
        import distkv

        db, keep = distkv.Node().client(), sys.argv[1] == "keep"
        for clear in (db.clear, lambda **options: asyncio.run(distkv.aio.Client(db).clear(**options))):
            with db.lock("job"):
                db["key"] = "1"
                clear(keep_locks=keep)
                print(len(db))
    """
    assert succeeded(run(program, "keep")).split() == ["1", "1"]
    done = run(program, "delete")
    assert (done.stdout.split(), done.stderr.count("keep_locks=True")) == (["0", "0"], 1)


@pytest.mark.parametrize(
    ("statement", "warned"),
    [
        ("db.clear(keep_jobs=True); asyncio.run(aio.clear(keep_jobs=True)); assert len(db) == 3", []),
        ("db.clear(keep_locks=True)", ["jobs"]),
        ("distkv.Map(db, '_').clear()", ["locks", "jobs"]),
        ("db.popitem(), db.popitem()", ["locks", "jobs"]),
        ("asyncio.run(aio.popitem())", ["locks"]),
        ("for key in db: del db[key]", ["locks", "jobs"]),
        ("for key in (view := distkv.Map(db, '_q')): del view[key]", ["jobs"]),
    ],
)
def test_mappings_keep_jobs_and_locks_or_warn(run, statement, warned):
    program = f"""
        import asyncio, distkv

        aio = distkv.aio.Client(db := distkv.Node().client())
        db["key"] = db.queue("mail").put("")
        with db.lock("billing"):
            {statement}
    """
    done = run(program)
    assert (done.returncode, [kind for kind in ("locks", "jobs") if f"keep_{kind}=" in done.stderr]) == (0, warned)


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
