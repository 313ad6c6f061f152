"""The read cache of a node: what its workers find in it, and how a spare fills it."""

import subprocess
import sys
import time

import distkv
import pytest
from instances import DATA, until
from test_local_reads import get_all, is_local, metric


def total(addresses, name):
    return sum(metric(http, name) for http in addresses)


def cached_reads(db, http):
    """The count of cached reads. A scan reports the client's to its node."""
    list(db.scan(prefix="nothing", consistency="lease"))
    return metric(http, "cached_reads_total")


def is_cached(db, http, read):
    """Whether the cache answers at least one read when they are made twice."""
    before = cached_reads(db, http)
    read()
    read()
    return cached_reads(db, http) > before


@pytest.fixture
def lone(service):
    """The host of a shared store with a sole voter, a worker, and the host's HTTP address."""
    http = service.address(10)
    settings = {"shared": True, "partitions": 8, "http_listen": http}
    host, worker = (service.enter_context(distkv.open(service.dir(0), **settings)) for _ in range(2))
    host.put_many(DATA, by_partition=True, timeout=30)
    return host, worker, http


@pytest.mark.parametrize("consistency", ["linearizable", "lease"])
def test_a_worker_rereads_without_a_message_and_sees_every_change(lone, consistency):
    host, worker, http = lone
    changes = [
        (lambda: None, None),
        (lambda: host.put("flag", "on"), b"on"),
        (lambda: worker.put("flag", "1"), b"1"),
        (lambda: host.increment("flag"), b"2"),
        (lambda: host.commit([], [("put", key, "3") for key in (*"abcdefgh", "flag")]), b"3"),
        (lambda: host.put("flag", "4", ttl=600), b"4"),
        (lambda: host.delete_prefix("fl"), None),
    ]
    for change, value in changes:
        worker.get("flag", consistency=consistency)
        change()
        assert worker.get("flag", consistency=consistency) == value
        until(lambda: is_cached(worker, http, lambda: worker.get("flag", consistency=consistency)))
        assert worker.get("flag", consistency=consistency) == value
    assert metric(http, "reads_without_message_total") >= len(changes)
    assert metric(http, "cache_leases") == metric(http, "read_lease_wait_seconds_count") == 0


def test_get_many_and_transactions_are_cached_and_other_reads_are_not(lone):
    host, worker, http = lone
    until(lambda: is_cached(worker, http, lambda: worker.get_many(DATA)))
    until(lambda: is_cached(worker, http, lambda: worker.transact(lambda tx: tx.get("absent"))))
    host.put("key 7", "new")
    assert worker.get_many(DATA) == DATA | {b"key 7": b"new"}
    assert [worker.get_entry("key 7").consistency for _ in range(2)] == ["linearizable"] * 2
    host.put("large", bytes(600_000))
    with host.lease(60) as lease:
        host.put("leased", "value", lease=lease)
        assert not is_cached(worker, http, lambda: [worker.get("large"), worker.get("leased"), worker.count()])


def test_a_commit_leaves_the_keys_that_it_has_read_in_the_cache(lone):
    host, worker, http = lone

    def next_read_is_cached():
        total = worker.transact(lambda tx: tx.increment("total"))
        before = cached_reads(host, http)
        assert int(host.get("total")) == total
        return cached_reads(host, http) > before

    until(next_read_is_cached)


def test_a_cached_key_expires_on_time(lone):
    host, worker, http = lone
    until(lambda: is_cached(worker, http, lambda: get_all(worker)))
    host.set_ttl("key 1", 0.05)
    expired = time.monotonic() + 0.051
    while time.monotonic() < expired:
        worker.get("key 1")
    assert worker.get("key 1") is None


def test_only_a_crash_makes_the_next_open_wait(lone, service):
    host, worker, _ = lone
    marker = service.dir(0) / "distkv-shared-cache"
    assert marker.exists()
    worker.close()
    host.close()
    assert not marker.exists()


def test_a_spare_has_one_lease_for_all_its_processes(service):
    settings = {"ephemeral": True, "drain_timeout": 1, "local_reads": True}
    nodes = service.three(http_listen="127.0.0.1:0", **settings)
    leaders, http = [node.http_address for node in nodes], service.address(10)
    clients = [service.shared(3, http_listen=http, **settings) for _ in range(2)]
    thin = service.enter_context(distkv.connect(service.address(3)))
    for db in clients:
        until(lambda db=db: is_cached(db, http, lambda: get_all(db)))
    until(lambda: is_local(http, lambda: [get_all(db) for db in clients]) and total(leaders, "cache_leases") == 4)

    waits = total(leaders, "read_lease_wait_seconds_count")
    thin.put_many({f"other {n}": "" for n in range(64)}, by_partition=True)
    assert total(leaders, "read_lease_wait_seconds_count") == waits, "only the writes of cached keys wait"
    thin.put("key 1", "new")
    assert [db.get("key 1", consistency="lease") for db in clients] == [b"new"] * 2
    for db in reversed(clients):
        db.close()
    assert total(leaders, "cache_leases") == 0


def test_calls_need_little_of_their_threads_stack(tmp_path):
    program = """
import distkv, sys, threading
db = distkv.connect(sys.argv[1])
threading.stack_size(64 * 1024)
def call():
    db.transact(lambda tx: tx.put("key", tx.get("key") or "value"))
    print(db.get("key"), db.count(), len(list(db.scan())))
thread = threading.Thread(target=call)
thread.start()
thread.join()
"""
    assert subprocess.check_output([sys.executable, "-c", program, tmp_path], timeout=60) == b"b'value' 1 1\n"
