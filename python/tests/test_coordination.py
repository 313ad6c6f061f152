"""TTLs, leases, locks and watches in the blocking API: what the conformance scripts cannot express."""

import math
import pickle
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import distkv
import pytest

WAIT = 60


def calls_with_ttl(db, ttl):
    return [
        lambda: db.put("refused", "", ttl=ttl),
        lambda: db.set_ttl("refused", ttl),
        lambda: db.commit([], [("put", "refused", "", {"ttl": ttl})]),
        lambda: db.transact(lambda tx: tx.put("refused", "", ttl=ttl)),
        lambda: db.lease(ttl),
        lambda: db.lock("refused", ttl=ttl),
        lambda: db.try_lock("refused", ttl=ttl),
        lambda: db.campaign("refused", "", ttl=ttl),
    ]


@pytest.mark.parametrize("ttl", [0, -1, -0.0, math.nan, math.inf, 1e300, timedelta(0), timedelta(seconds=-1)], ids=str)
def test_a_ttl_out_of_range_is_refused(db, ttl):
    for call in calls_with_ttl(db, ttl):
        with pytest.raises(distkv.InvalidArgumentError, match="ttl"):
            call()
    assert "refused" not in db


@pytest.mark.parametrize("ttl", ["30", True, [30]], ids=str)
def test_a_ttl_of_another_type_is_refused(db, ttl):
    for call in calls_with_ttl(db, ttl):
        with pytest.raises(TypeError, match="seconds or a timedelta"):
            call()


def test_other_wrong_arguments_are_refused(db):
    with db.lease(600) as lease, db.lock("wrong", ttl=600) as lock:
        for call, message in [
            (lambda: db.put("refused", "", lease=lock), "lease must be"),
            (lambda: db.put("refused", "", lease=True), "lease must be"),
            (lambda: db.put("refused", "", fence=lease), "fence must be"),
            (lambda: db.delete("refused", fence=lock.token), "fence must be"),
            (lambda: db.transact(lambda tx: tx.fence(None)), "fence must be"),
            (lambda: db.commit([], [("put", "refused", "", 30)]), "must be a dict"),
            (lambda: db.commit([], [("put", "refused", "", {"tll": 30})]), "tll"),
            (lambda: db.batch([("put", "refused", "", {"ttl": 30})]), "a change must be"),
            (lambda: db.lock(7), "name must be"),
            (lambda: db.watch(prefix=7), "prefix must be"),
        ]:
            with pytest.raises(TypeError, match=message):
                call()
        with db.watch("refused") as watch:
            for call in [lambda: watch.next(-1), lambda: lock.wait_lost(math.nan), lambda: db.revoke_lease(-1)]:
                with pytest.raises(distkv.InvalidArgumentError):
                    call()
    assert "refused" not in db


@pytest.mark.parametrize("refused", [lambda tx: tx.put("b", "", ttl=0), lambda tx: tx.fence("lock")])
def test_a_transaction_that_ignores_a_refused_argument_commits_nothing(db, own, refused):
    def function(tx):
        tx.put(own, "lost")
        with pytest.raises((TypeError, ValueError)):
            refused(tx)

    with pytest.raises(distkv.InvalidArgumentError):
        db.transact(function)
    assert own not in db


def test_a_ttl_may_be_a_timedelta(kv, own):
    revision = kv.put(own, "", ttl=timedelta(hours=1))
    ttl = kv.ttl(own)
    assert 3000 < ttl.remaining <= 3600
    assert (ttl.leased, ttl.revision) == (False, revision)
    with kv.lease(timedelta(minutes=2)) as lease, kv.lease() as default:
        assert (lease.ttl, default.ttl) == (120, 10)


def test_a_lease_is_used_and_revoked_by_its_id(kv, own):
    with kv.lease(3) as lease:
        kv.put(own, "", lease=lease.id)
        assert not lease.wait_lost(0.01)
        kv.revoke_lease(lease.id)
        assert own not in kv
        assert lease.wait_lost(WAIT) and lease.lost


def test_the_holder_of_a_broken_lock_is_told(kv, own):
    with pytest.raises(distkv.ConflictError, match="lost before its block"), kv.lock(own, ttl=3) as lock:
        assert not lock.wait_lost(0.01)
        kv.delete(lock.fence.key)
        assert lock.wait_lost(WAIT) and lock.lost


def test_a_fence_is_plain_data(kv, own):
    with kv.lock(own, ttl=600) as lock:
        fence = pickle.loads(pickle.dumps(lock.fence))
        assert fence == distkv.Fence(b"_locks/" + own, lock.token)
        kv.put(own, "held", fence=fence)
    with pytest.raises(distkv.ConflictError, match="lock") as caught:
        kv.put(own, "lost", fence=fence)
    assert (caught.value.revision, caught.value.check, kv[own]) == (None, None, b"held")


def test_an_exception_releases_the_lock_and_revokes_the_lease(kv, own):
    with pytest.raises(KeyError), kv.lock(own, ttl=600) as lock, kv.lease(600) as lease:
        kv.put(own, "", lease=lease)
        raise KeyError
    assert lock.lost and lease.lost
    assert own not in kv
    assert kv.try_lock(own).release()


def test_only_the_block_of_a_lock_reports_that_its_client_was_closed(node, own):
    db = node.client()
    lock = db.lock(own).__enter__()
    with db.lease() as lease, db.watch(own) as watch:
        db.close()
        assert lock.wait_lost(WAIT) and lease.wait_lost(WAIT)
        with pytest.raises(distkv.ClosedError):
            next(watch)
    with pytest.raises(distkv.ClosedError):
        lock.__exit__(None, None, None)


def test_handles_keep_their_client_open(node, db, own):
    watch, lock = node.client().watch(own), distkv.connect(node.address).lock(own, ttl=600)
    with watch, lock:
        db.put(own, "1", fence=lock)
        assert watch.next(WAIT).value == b"1"
        assert not lock.lost


def test_a_lock_excludes_other_threads(kv, own):
    def add(_):
        with kv.lock(own, ttl=600, timeout=WAIT) as lock:
            count = int(kv.get(own) or 0)
            kv.put(own, str(count + 1), fence=lock)
            return count, lock.token

    with ThreadPoolExecutor(4) as threads:
        counts, tokens = zip(*sorted(threads.map(add, range(20))), strict=True)
    assert list(counts) == list(range(20))
    assert list(tokens) == sorted(set(tokens))


def test_events_and_timeouts(kv, own):
    with kv.watch(own) as watch:
        assert watch.next(0) is None
        assert watch.next(timeout=0.06) is None
        revision = kv.put(own, "secret")
        kv.delete(own)
        put, delete = next(watch), watch.next()
    assert (put.key, put.value, put.revision, put.synced) == (own, b"secret", revision, False)
    assert delete.value is None and delete.revision > revision
    assert repr(put) == f"<distkv.Event put key={own!r} revision={revision}>"


def test_close_ends_iteration_on_another_thread(kv, own):
    with ThreadPoolExecutor(1) as thread, kv.watch(own) as watch:
        kv.put(own, "1")
        assert watch.next(WAIT).value == b"1"
        rest = thread.submit(list, watch)
        with pytest.raises(TimeoutError):
            rest.result(0.1)
        watch.close()
        assert rest.result(WAIT) == []
    assert watch.closed and list(watch) == []
    with pytest.raises(distkv.ClosedError):
        watch.next()


def test_a_cursor_of_the_wrong_type_is_named(kv, own):
    with pytest.raises(TypeError, match="cursor must be str, not `int`"):
        kv.watch(own, cursor=7)


def test_the_cursor_of_a_closed_watch_is_after_the_last_event_taken(kv, own):
    with kv.watch(own) as watch:
        for value in "123":
            kv.put(own, value)
        assert next(watch).value == b"1"
    with kv.watch(own, cursor=watch.cursor) as resumed:
        assert [resumed.next(WAIT).value for _ in range(2)] == [b"2", b"3"]
