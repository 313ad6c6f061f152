"""`local_reads`: lease reads that followers answer themselves."""

import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import distkv
import pytest
from distkv.contrib.cachelib import Cache
from instances import DATA, Instances, together, until

SETTINGS = {"local_reads": True, "http_listen": "127.0.0.1:0"}


def metric(http, name):
    with urlopen(f"http://{http}/metrics", timeout=30) as page:
        return float(page.read().decode().split(f"\ndistkv_{name} ")[1].split()[0])


def is_local(http, read):
    """Whether the node and its cache answer all of `read`."""
    names = ("local_reads_total", "cached_reads_total")
    answered, fallbacks = sum(metric(http, name) for name in names), metric(http, "local_read_fallbacks_total")
    read()
    return metric(http, "local_read_fallbacks_total") == fallbacks and sum(metric(http, it) for it in names) > answered


def get_all(db):
    assert {key: db.get(key, consistency="lease") for key in DATA} == DATA


def with_leases(node):
    db = node.client()
    until(lambda: is_local(node.http_address, lambda: get_all(db)))
    return db


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with Instances(tmp_path_factory.mktemp("local")) as service:
        yield sorted(service.three(**SETTINGS), key=lambda node: node.status().leaders)


def test_every_node_sees_a_write_as_soon_as_it_returns(nodes):
    clients = [with_leases(node) for node in nodes]
    for n in range(100):
        clients[n % 3].put(f"flag {n % 7}", str(n), timeout=30)
        assert [db.get(f"flag {n % 7}", consistency="lease") for db in clients] == [b"%d" % n] * 3
    assert sum(metric(node.http_address, "read_lease_wait_seconds_count") for node in nodes) > 0


def test_the_default_consistency_does_not_change(nodes):
    db = with_leases(nodes[0])
    assert {db.get_entry(key).consistency for key in DATA} == {"linearizable"}


def test_get_many_is_local_and_of_one_instant(nodes):
    db, keys = with_leases(nodes[0]), [f"many {n}" for n in range(64)]
    until(lambda: is_local(nodes[0].http_address, lambda: db.get_many(keys, consistency="lease", by_partition=True)))
    db.colocate("group/", 1, timeout=30)
    groups = [[f"group/{group}/{n}" for n in range(50)] for group in range(4)]
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(
            lambda: [db.put_many(dict.fromkeys(groups[n % 4], str(n)), timeout=30) for n in range(200)]
        )
        while not writes.done():
            assert [len(set(db.get_many(keys, consistency="lease").values())) for keys in groups] == [1] * 4
        writes.result()


def test_a_key_with_a_ttl_is_local_and_still_expires_on_time(nodes):
    db, keys = with_leases(nodes[0]), [f"session {n}" for n in range(16)]

    def read():
        return {db.get(key, consistency="lease") for key in keys}

    db.put_many(dict.fromkeys(keys, "data"), ttl=90)
    until(lambda: is_local(nodes[0].http_address, read))
    assert read() == {b"data"}
    db.put_many(dict.fromkeys(keys, "data"), ttl=0.05)
    time.sleep(0.06)
    assert read() == {None}


def test_leases_end_without_reads(nodes):
    until(lambda: with_leases(nodes[0]) and metric(nodes[0].http_address, "read_leases") > 0)
    until(lambda: metric(nodes[0].http_address, "read_leases") == 0)


def test_the_cache_adapters_use_lease_reads(service):
    http = [f"{service.ip(10 + n)}:{service.port}" for n in range(3)]
    hosts = together(lambda n: service.shared(n, local_reads=True, http_listen=http[n]), range(3))
    worker = service.enter_context(distkv.connect(f"distkv://{service.dir(1)}?local_reads=true"))
    values = {f"page {n}": n for n in range(32)}
    until(hosts[1].health)
    at_host, in_worker = Cache(hosts[1]), Cache(worker)
    at_host.set_many(values)
    until(lambda: is_local(http[1], lambda: list(map(at_host.get, values))))
    until(lambda: list(map(in_worker.get, values)) and any(metric(it, "cached_reads_total") for it in http))
    assert at_host.get_dict(*values) == in_worker.get_dict(*values) == values


def test_a_worker_scans_at_its_own_host(service):
    http = [f"{service.ip(10 + n)}:{service.port}" for n in range(3)]
    together(lambda n: service.shared(n, local_reads=True, http_listen=http[n]), range(3))
    worker = service.shared(1, local_reads=True, http_listen=http[1])
    until(lambda: is_local(http[1], lambda: list(worker.scan(consistency="lease"))))
