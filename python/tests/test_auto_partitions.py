"""`partitions="auto"`: one partition at first, the limits of eight, and batches per current partition."""

import re
import time
from contextlib import ExitStack

import distkv
import pytest


def wait_for_partitions(db, count):
    deadline = time.monotonic() + 120
    while len((status := db.scaling()).partitions) != count or status.splits:
        assert time.monotonic() < deadline, status
        time.sleep(0.05)


def requests_per_batch(node):
    def batches():
        return int(re.search(r'^distkv_requests_total{operation="batch"} (\d+)', node.metrics(), re.MULTILINE)[1])

    with distkv.connect(node.address, timeout=60) as db:
        db.split(0)
        wait_for_partitions(db, 2)
    with distkv.connect(node.address, timeout=60) as db:
        before = batches()
        db.put_many({f"key/{n}": "v" for n in range(50)})
        return batches() - before


@pytest.mark.parametrize(
    ("settings", "roots"),
    [
        ({"partitions": "auto"}, 1),
        ({"ephemeral": True}, 1),
        ({"ephemeral": True, "partitions": 2}, 2),
        ({"ephemeral": True, "feature_level": 12}, 8),
        ({}, 8),
    ],
)
def test_the_partitions_of_a_new_cluster(settings, roots):
    with distkv.Node(**settings) as node:
        status = node.client().scaling()
        assert (status.roots, status.splits) == (roots, ())


def test_an_existing_store_keeps_its_partitions(tmp_path):
    distkv.open(tmp_path).close()
    with distkv.open(tmp_path, partitions="auto") as db:
        assert db.scaling().roots == 8


def test_bad_settings_name_the_remedy():
    with pytest.raises(TypeError, match='an integer or "auto"'):
        distkv.Node(partitions="many")
    with pytest.raises(distkv.InvalidArgumentError, match="omit feature_level"):
        distkv.Node(partitions="auto", feature_level=10)


@pytest.mark.parametrize(("partitions", "later", "requests"), [("auto", None, 2), (1, "auto", 1)])
def test_the_unit_of_a_batch_survives_a_restart_and_a_restore(tmp_path, partitions, later, requests):
    with distkv.open(tmp_path / "first", partitions=partitions) as db:
        db.put("key", "value")
        db.backup(tmp_path / "backup")
    distkv.restore(tmp_path / "backup", tmp_path / "restored")
    for name in ("first", "restored"):
        with distkv.Node(tmp_path / name, partitions=later) as node:
            assert requests_per_batch(node) == requests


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
        with distkv.Node(join=[first.address], partitions="auto"):
            assert len(db.scaling().partitions) == 1
            db.tune(dead_node_timeout=5)
            wait_for_partitions(db, 4)
            assert db.get_many(pairs, timeout=60) == pairs
