"""`partitions="auto"`: the default, which has one partition at first and the limits of eight."""

import time
from contextlib import ExitStack

import distkv
import pytest


def wait_for_partitions(db, count):
    deadline = time.monotonic() + 120
    while len((status := db.scaling()).partitions) != count or status.splits:
        assert time.monotonic() < deadline, status
        time.sleep(0.05)


@pytest.mark.parametrize(
    ("settings", "roots"),
    [
        ({"partitions": "auto"}, 1),
        ({"ephemeral": True}, 1),
        ({"ephemeral": True, "partitions": 2}, 2),
        ({}, 1),
    ],
)
def test_the_partitions_of_a_new_cluster(settings, roots):
    with distkv.Node(in_memory=True, **settings) as node:
        status = node.client().scaling()
        assert (status.roots, status.splits) == (roots, ())


def test_an_existing_store_keeps_its_partitions(tmp_path):
    distkv.open(tmp_path, partitions=8).close()
    with distkv.open(tmp_path, partitions="auto") as db:
        assert db.scaling().roots == 8


def test_bad_settings_name_the_remedy():
    with pytest.raises(TypeError, match='an integer or "auto"'):
        distkv.Node(partitions="many")


def test_a_backup_of_eight_partitions_restores_into_a_default_cluster(tmp_path):
    # Keys of different partitions share revisions here, and all have the same TTL.
    pairs = {b"key/%d" % n: b"v" for n in range(200)}
    with distkv.Node(partitions=8) as node, node.client() as db:
        db.put_many(pairs, ttl=3600)
        entries = [db.get_entry(key) for key in pairs]
        db.backup(tmp_path / "backup")
    with distkv.Node() as node, node.client() as db:
        db.restore(tmp_path / "backup")
        assert [db.get_entry(key) for key in pairs] == entries
        assert all(3000 < db.ttl(key).remaining <= 3601 for key in pairs)


def test_one_partition_admits_the_subscriptions_of_eight():
    with distkv.Node(partitions="auto") as node, node.client() as db, ExitStack() as stack:
        # 9.6 MB, above the 8 MiB of a default partition.
        keys = [f"{n:<16000}" for n in range(600)]
        watches = [stack.enter_context(db.watch(key)) for key in keys]
        db.put(keys[-1], "seen")
        assert next(watches[-1]).value == b"seen"


def test_a_lasting_extra_node_gets_its_share():
    with distkv.Node(partitions="auto", replication_factor=1) as first, first.client() as db:
        pairs = {b"key/%d" % n: b"v" for n in range(100)}
        db.put_many(pairs)
        with distkv.Node(join=[first.address], partitions="auto", in_memory=True):
            assert len(db.scaling().partitions) == 1
            db.tune(dead_node_timeout=5)
            wait_for_partitions(db, 4)
            assert db.get_many(pairs, timeout=60) == pairs
