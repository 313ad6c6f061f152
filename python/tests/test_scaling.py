"""Partition splits and changes of the replication factor, on one node."""

import asyncio
import time

import distkv
import pytest
from distkv import aio


@pytest.fixture
def single():
    with distkv.Node(partitions=1) as node, distkv.connect(node.address, timeout=60) as db:
        yield db


def test_a_split_keeps_the_keys(single):
    pairs = {b"key/%d" % n: b"%d" % n for n in range(20)}
    single.put_many(pairs)
    single.split(0)
    deadline = time.monotonic() + 60
    while {part.partition for part in single.scaling().partitions} != {1, 2}:
        assert time.monotonic() < deadline, single.scaling()
        time.sleep(0.02)
    status = single.scaling()
    assert status.roots == 1
    assert {(part.root, part.share) for part in status.partitions} == {(0, 0.5)}
    assert single.get_many(pairs) == single.get_many(pairs, by_partition=True) == pairs
    revisions = single.put_many(pairs, by_partition=True)
    assert revisions == {key: single.get_entry(key).revision for key in pairs}
    assert single.batch([("delete", key) for key in pairs], by_partition=True) == [True] * 20
    with pytest.raises(distkv.NotFoundError):
        single.split(99)


def test_rescale_changes_only_the_given_settings(single):
    assert single.rescale() == distkv.Scaling(replication_factor=3, auto_split=False, split_size=1 << 30)
    changed = distkv.Scaling(replication_factor=5, auto_split=False, split_size=2 << 30)
    assert single.rescale(replication_factor=5, split_size="2GiB") == changed == single.scaling().settings
    for name, value in [("replication_factor", 10), ("replication_factor", -1), ("split_size", "1KiB")]:
        with pytest.raises(distkv.InvalidArgumentError, match=name):
            single.rescale(**{name: value})
    plan = single.plan_scaling(with_nodes=[distkv.Newcomer()], replication_factor=2)
    assert ([move.to_node for move in plan.moves], plan.splits) == (["new-1"], ())
    assert single.scaling().settings == changed


def test_asyncio(single):
    async def main(db):
        await db.split(0)
        assert (await db.rescale(auto_split=True)).auto_split
        assert (await db.scaling()).roots == 1
        assert isinstance(await db.plan_scaling(split_size="2GiB"), distkv.ScalingPlan)
        await db.put_many({"a": "1", "b": "2"}, by_partition=True)
        assert await db.batch([("delete", "a")], by_partition=True) == [True]
        assert await db.get_many(["a", "b"], by_partition=True) == {b"a": None, b"b": b"2"}

    asyncio.run(main(aio.Client(single)))
