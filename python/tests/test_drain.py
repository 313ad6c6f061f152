"""Drains that do not wait for a close, and that use their time limit."""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, replicas, together, until


def states(db):
    return sorted((it.state, it.replicas) for it in db.members())


def drain_command(directory):
    command = [sys.executable, "-m", "distkv", "drain", str(directory)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def first(service, **settings):
    db = service.node(0, **({"join": [], "bootstrap_expect": None, "ephemeral": True} | settings)).client()
    db.put_many(DATA, timeout=30)
    return db


def test_a_drained_node_serves_and_is_not_promoted(service):
    nodes = service.three(ephemeral=True)
    db = nodes[0].client()
    db.drain()
    db.drain()
    assert states(db) == [("leaving", 0), ("up", 4), ("up", 4)]
    nodes[1].close()
    until(lambda: states(db) == [("leaving", 0), ("up", 4)])
    db.put("after", "drain")
    assert is_whole(db)
    nodes[0].close()
    until(lambda: states(nodes[2].client()) == [("up", 4)])


@pytest.mark.parametrize("shared", [False, True])
def test_the_command_drains_until_the_service_starts_again(service, shared):
    db, start = first(service), service.shared if shared else service.node
    instance = start(1, ephemeral=True)
    assert drain_command(service.dir(1)).stdout == "drained\n"
    if shared:
        host, instance = instance, start(1, ephemeral=True)
        host.close()
        until(instance.status)
        assert is_whole(instance)
    until(lambda: states(db) == [("leaving", 0), ("up", 4)])
    instance.close()
    assert drain_command(service.dir(1)).returncode == 0
    start(1, ephemeral=True)
    until(lambda: states(db) == [("up", 4)] * 2)


def test_the_drain_of_a_worker_ends_with_that_worker(service):
    db = first(service)
    _, worker = (service.shared(1, ephemeral=True) for _ in range(2))
    worker.drain()
    assert states(db) == [("leaving", 0), ("up", 4)]
    worker.close()
    until(lambda: states(db) == [("up", 4)] * 2)


def test_a_drain_says_why_it_fails(service):
    db = first(service)
    with pytest.raises(distkv.UnavailableError, match="last member"):
        db.drain()
    with distkv.connect(service.address(0)) as thin, pytest.raises(distkv.InvalidArgumentError, match="remote"):
        thin.drain()
    with distkv.open(service.dir(1)) as lasting, pytest.raises(distkv.InvalidArgumentError, match="ephemeral"):
        lasting.drain()
    killed = service.serve(2, "--ephemeral")
    cluster_of(killed)
    killed.kill()
    for n, cause in enumerate(["last member", "no ephemeral node", "ended without a drain", "check the path"]):
        result = drain_command(service.dir(n))
        assert (result.returncode, cause in result.stderr) == (1, True), result.stderr
    assert not service.dir(3).exists()


def test_the_last_member_waits_for_an_address_in_join_and_hands_over(service):
    db = first(service, join=[service.address(1)], bootstrap=True, drain_timeout="2s")
    with pytest.raises(distkv.TimeoutError, match=f"no instance has joined from {service.address(1)}"):
        db.drain()
    successor = service.node(1, ephemeral=True, drain_timeout="1s").client()
    until(lambda: states(successor) == [("leaving", 0), ("up", 4)])
    assert is_whole(successor)


def test_no_group_shrinks_while_a_silent_spare_may_return_under_a_new_id(service):
    nodes = service.three(ephemeral=True, drain_timeout="120s")
    db, spare = nodes[0].client(), service.serve(3, "--ephemeral", "--join", service.address(0))
    cluster_of(spare)
    spare.send_signal(signal.SIGSTOP)
    until(lambda: ("dead", 0) in states(db))
    with ThreadPoolExecutor() as pool:
        closing = pool.submit(nodes[2].close)
        until(lambda: service.address(3) not in [it.address for it in db.members()])
        waiting = states(db)
        spare.send_signal(signal.SIGCONT)
        closing.result()
    assert waiting == [("leaving", 4), ("up", 4), ("up", 4)]
    until(lambda: replicas(db) == [4, 4, 4])
    together(distkv.Node.close, nodes)


def test_groups_shrink_in_time_if_a_silent_spare_does_not_return(service):
    nodes = service.three(ephemeral=True, drain_timeout="14s")
    spare = service.serve(3, "--ephemeral", "--join", service.address(0))
    cluster_of(spare)
    spare.kill()
    nodes[2].drain()
    assert ("leaving", 0) in states(nodes[2].client())
    cluster_of(service.serve(3, "--ephemeral", "--join", service.address(0), disk=4))
    together(distkv.Node.close, nodes)


@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP])
def test_a_drain_just_after_a_failure_leaves_no_group_that_needs_the_failed_member(service, failure):
    db = first(service)
    draining = service.node(1, ephemeral=True, join=[service.address(0)], bootstrap_expect=None, drain_timeout="120s")
    failing = service.serve(2, "--ephemeral", "--join", service.address(0))
    cluster_of(failing)
    until(lambda: replicas(db) == [4, 4, 4] and db.health())
    failing.send_signal(failure)
    os.waitid(os.P_PID, failing.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)
    with ThreadPoolExecutor() as pool:
        closing = pool.submit(draining.close)
        until(lambda: "dead" in [it.state for it in db.members()])
        for n in 3, 4:
            service.node(n, ephemeral=True, join=[service.address(0)], bootstrap_expect=None)
        closing.result()
    until(lambda: replicas(db) == [4, 4, 4] and db.health())
    assert is_whole(db)
