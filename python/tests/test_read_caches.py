"""`local_reads`: the caches of workers and spares."""

import json
import mmap
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

import distkv
import pytest
from instances import DATA, together, until
from test_local_reads import get_all, metric

# Each process has four numbers in a shared file: the highest count that it has seen, its calls, stale reads and id.
WORKERS = """
import json, mmap, os, sys, time, warnings
import distkv
warnings.simplefilter("ignore", DeprecationWarning)
directory, settings, path, *slots = sys.argv[1:]
file = open(path, "r+b")
shared = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
db = distkv.open(directory, shared=True, **json.loads(settings))
def step(at):
    seen = max(shared[::4])
    if shared[at + 1] % 50 == 49:
        count = db.increment("count", timeout=60)
    else:
        count = int(db.get("count", consistency="lease", timeout=60) or 0)
    shared[at] = max(shared[at], count)
    shared[at + 1] += 1
    shared[at + 2] += count < seen
    time.sleep(0.002)
at = 4 * int(slots[0])
for slot in slots[1:]:
    for _ in range(40):
        step(at)
    if os.fork() == 0:
        at = 4 * int(slot)
        break
shared[at + 3] = os.getpid()
while True:
    step(at)
"""


class Workers:
    """Processes that read and increment one counter, and count the reads that miss an earlier result."""

    def __init__(self, service, slots):
        self.service, self.path = service, service.root / "shared"
        self.path.write_bytes(bytes(32 * slots))
        with self.path.open("r+b") as file:
            self.shared = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")

    def start(self, instance, settings, *slots):
        """The process of the first slot forks the others, once it has cached the counter."""
        arguments = [self.service.dir(instance), json.dumps(settings), self.path, *map(str, slots)]
        process = subprocess.Popen([sys.executable, "-c", WORKERS, *arguments], start_new_session=True)
        self.service.enter_context(process)
        self.service.callback(kill_group, process.pid)
        until(lambda: all(self.shared[4 * slot + 3] for slot in slots))

    def signal(self, slot, number):
        os.kill(self.shared[4 * slot + 3], number)

    def progress(self, *slots):
        """Waits until each has read and written several times."""
        goals = {slot: self.shared[4 * slot + 1] + 200 for slot in slots}
        until(lambda: all(self.shared[4 * slot + 1] > goal for slot, goal in goals.items()))
        assert sum(self.shared[2::4]) == 0, "a read was stale"


def kill_group(leader):
    with suppress(ProcessLookupError):
        os.killpg(leader, signal.SIGKILL)


def total(addresses, name):
    return sum(metric(http, name) for http in addresses)


def is_cached(addresses, read):
    """Whether `read` reaches no node."""
    names = ("local_reads_total", "local_read_fallbacks_total")
    before = [total(addresses, name) for name in names]
    read()
    return [total(addresses, name) for name in names] == before


@pytest.fixture
def lone(service):
    """The host of a shared store with a sole voter, a worker, and the host's HTTP address."""
    http = service.address(10)
    settings = {"shared": True, "partitions": 8, "local_reads": True, "http_listen": http}
    host, worker = (service.enter_context(distkv.open(service.dir(0), **settings)) for _ in range(2))
    host.put_many(DATA, by_partition=True, timeout=30)
    return host, worker, [http]


def test_a_worker_rereads_without_a_message_and_sees_every_change(lone):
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
        change()
        assert worker.get("flag", consistency="lease") == value
        until(lambda: is_cached(http, lambda: worker.get("flag", consistency="lease")))
        assert worker.get("flag", consistency="lease") == value
    until(lambda: total(http, "cached_reads_total") >= 2 * len(changes))
    assert total(http, "reads_without_message_total") >= 2 * len(changes)


def test_get_many_is_cached_and_other_reads_are_not(lone):
    host, worker, http = lone
    until(lambda: is_cached(http, lambda: worker.get_many(DATA, consistency="lease")))
    host.put("key 7", "new")
    assert worker.get_many(DATA, consistency="lease") == DATA | {b"key 7": b"new"}
    assert worker.get_entry("key 7").consistency == "linearizable"
    assert not is_cached(http, lambda: list(worker.scan(prefix="key ", consistency="lease")))


def test_a_cached_key_expires_on_time(lone):
    host, worker, http = lone
    until(lambda: is_cached(http, lambda: get_all(worker)))
    host.set_ttl("key 1", 0.2)
    worker.get("key 1", consistency="lease")
    time.sleep(0.21)
    assert worker.get("key 1", consistency="lease") is None


def test_only_writes_of_cached_keys_wait(lone):
    host, worker, http = lone
    until(lambda: is_cached(http, lambda: get_all(worker)))
    before = total(http, "read_lease_wait_seconds_count")
    host.put_many({f"other {n}": "" for n in range(64)}, by_partition=True)
    assert total(http, "read_lease_wait_seconds_count") == before
    for _ in range(3):
        host.put("key 1", "new")
    assert total(http, "read_lease_wait_seconds_count") == before + 1


def test_a_close_ends_the_leases(lone, service):
    host, worker, http = lone
    until(lambda: is_cached(http, lambda: get_all(worker)))
    marker = service.dir(0) / "distkv-cache-leases"
    assert total(http, "cache_leases") > 0
    assert marker.exists()
    worker.close()
    until(lambda: total(http, "cache_leases") == 0)
    host.close()
    assert not marker.exists()


def test_a_spare_and_its_worker_cache_but_a_thin_client_does_not(service):
    settings = {"ephemeral": True, "drain_timeout": 1, "local_reads": True}
    nodes = service.three(http_listen="127.0.0.1:0", **settings)
    http = [service.address(10), *(node.http_address for node in nodes)]
    clients = [service.shared(3, http_listen=http[0], **settings) for _ in range(2)]
    thin = service.enter_context(distkv.connect(service.address(3)))
    for db in clients:
        until(lambda db=db: is_cached(http, lambda: get_all(db)))
    for _ in range(3):
        assert not is_cached(http, lambda: get_all(thin))
    thin.put("key 1", "new")
    assert [db.get("key 1", consistency="lease") for db in clients] == [b"new"] * 2


@pytest.mark.parametrize("instances", [1, 3])
def test_forked_workers_are_never_stale_through_pauses_and_a_change_of_host(service, instances):
    def settings(n):
        return {"local_reads": True, "http_listen": service.address(10 + n)} | (
            service.settings(n) if instances > 1 else {}
        )

    workers, http = Workers(service, 3 + instances), [service.address(10 + n) for n in range(instances)]
    together(lambda n: workers.start(n, settings(n), 3 + n), range(instances))
    workers.start(0, settings(0), 0, 1, 2)
    workers.progress(0, 1, 2)
    until(lambda: total(http, "cache_leases") >= 3 and total(http, "cached_reads_total") > 300)
    workers.signal(1, signal.SIGSTOP)
    workers.progress(0, 2, 3)
    workers.signal(1, signal.SIGCONT)
    workers.progress(1)
    workers.signal(3, signal.SIGKILL)
    workers.progress(0, 1, 2)
    until(lambda: total(http, "cache_leases") >= 2)
    workers.progress(0, 1, 2)
