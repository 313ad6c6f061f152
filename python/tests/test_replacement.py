"""Ordinary members that are replaced, change their settings, or join and soon die."""

import asyncio

import distkv
import pytest
from instances import is_whole, together, until


def member(db, node):
    return next(it for it in db.members() if it.id == node.id)


def test_a_deploy_replaces_every_member_and_the_old_ones_block_nothing(service):
    nodes = service.three()
    for n in range(3, 7):
        nodes.append(service.node(n))
        until(lambda: "distkv_ready 1" in nodes[-1].metrics())
        if n < 6:
            nodes.pop(0).close()
    db = nodes[0].client()
    assert is_whole(db)
    until(db.health)
    assert [it.replicas for it in db.members() if it.state == "dead"] == [0, 0, 0]
    nodes[-1].leave(timeout=60)
    until(lambda: sum(it.state != "dead" for it in db.members()) == 3)


def test_instances_that_join_together_and_soon_die_leave_every_quorum(service):
    db = service.three(partitions=16)[0].client()
    scripts = together(lambda n: service.node(n, partitions=16), range(3, 6))
    # Their share is far more, but probation allows them one replica of each partition in it.
    until(lambda: sum(member(db, it).replicas for it in scripts) >= 5 and not db.status().moves)
    assert all(len({it.id for it in scripts} & set(partition.nodes)) <= 1 for partition in db.scaling().partitions)
    together(distkv.Node.close, scripts)
    assert is_whole(db)
    until(db.health)


def test_a_restart_changes_zone_and_weight(service):
    nodes = service.three()
    nodes[2].close()
    service.node(2, zone="west", weight=2)
    until(lambda: (it := member(nodes[0].client(), nodes[2])).zone == "west" and it.weight == 2)


def test_a_cancelled_leave_ends_the_wait(service):
    nodes = service.three()
    db = nodes[0].client()
    db.tune(paused=True)

    async def leave_and_cancel():
        leaving = asyncio.create_task(asyncio.to_thread(nodes[2].leave, timeout=60))
        await asyncio.to_thread(until, lambda: nodes[2].status().leaving)
        command = service.run("leave", nodes[2].address, "--cancel", "--endpoints", nodes[0].address)
        assert command.stdout.read() == "staying\n"
        with pytest.raises(distkv.CancelledError):
            await leaving

    asyncio.run(leave_and_cancel())
    until(lambda: member(db, nodes[2]).state == "up")


def test_a_client_of_a_node_that_has_left_turns_to_the_others(service):
    last = service.three()[2]
    with distkv.connect(last.address, timeout=30) as db:
        last.leave(timeout=60)
        until(lambda: len(db.members()) == 2)
