"""Nodes whose disks end with their instances."""

import os
import signal
import subprocess
import sys

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, replicas, together, until


def test_spares_hold_nothing_until_the_others_close_together(service):
    blue = service.three(ephemeral=True)
    green = together(lambda n: service.node(n, ephemeral=True), range(3, 6))
    db = green[0].client()
    until(lambda: replicas(db) == [0, 0, 0, 4, 4, 4])
    assert not db.plan().moves
    db.tune(paused=True)
    together(distkv.Node.close, blue)
    until(lambda: replicas(db) == [4, 4, 4])
    assert is_whole(db)


def test_after_a_full_stop_one_directory_has_the_data_and_the_others_join_it(service, caplog):
    before = service.three(ephemeral=True)
    together(distkv.Node.close, before)
    until(lambda: "is the last member" in caplog.text)
    db = together(lambda n: service.node(n, ephemeral=True), range(3))[0].client()
    until(lambda: replicas(db) == [4, 4, 4])
    assert is_whole(db)
    assert len({it.id for it in db.members()} & {it.id for it in before}) == 1


def test_a_deploy_logs_no_warning_but_a_member_that_stays_down_does(service, caplog):
    def lost_peers():
        return [line for line in caplog.messages if "is down" in line or "access denied" in line]

    old = service.three(ephemeral=True)
    db = service.node(3, ephemeral=True).client()
    until(lambda: replicas(db) == [0, 4, 4, 4])
    old[0].close()
    until(lambda: replicas(db) == [4, 4, 4])
    crashing = service.serve(4, "--ephemeral", "--join", service.address(3))
    cluster_of(crashing)
    crashing.kill()
    until(lost_peers)
    assert all("a member is down" in line and service.address(4) in line for line in lost_peers())


def test_a_drain_that_cannot_finish_is_predicted_and_logged(service, caplog):
    nodes = together(lambda n: service.node(n, ephemeral=n == 2), range(3))
    nodes[2].close()
    hasty, db = service.node(2, ephemeral=True, drain_timeout="1ms"), nodes[0].client()
    until(lambda: replicas(db) == [4, 4, 4])
    db.put_many({f"large {n}": os.urandom(100_000) for n in range(32)}, timeout=30)
    until(lambda: any("raise drain_timeout" in problem for problem in db.health().problems))
    nodes[1].close()  # the remaining replicas would have no quorum
    hasty.close()
    until(lambda: "the drain timed out" in caplog.text and str(service.dir(2)) in caplog.text)
    service.node(1)
    service.node(2, ephemeral=True)
    until(lambda: [(it.state, it.replicas) for it in db.members()] == [("up", 4)] * 3)


def test_a_paused_member_is_removed_and_rejoins_with_its_clients(service):
    program = f"""
import distkv
db = distkv.open({str(service.dir(2))!r}, ephemeral=True, **{service.settings(2)!r})
input()
print(db.get("key 1", timeout=30))
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    paused = service.enter_context(subprocess.Popen([sys.executable, "-c", program], **pipes))
    service.callback(paused.kill)
    db = together(lambda n: service.node(n, ephemeral=True), range(2))[0].client()
    until(lambda: replicas(db) == [4, 4, 4])
    db.put_many(DATA, timeout=30)
    service.node(3, ephemeral=True)
    paused.send_signal(signal.SIGSTOP)
    until(lambda: service.address(2) not in [it.address for it in db.members()])
    paused.send_signal(signal.SIGCONT)
    until(lambda: replicas(db) == [0, 4, 4, 4])
    assert paused.communicate("\n", timeout=60)[0] == "b'value'\n"


def test_one_that_was_told_to_leave_does_not_rejoin(service):
    db = service.three(ephemeral=True)[0].client()
    spare = service.node(3, ephemeral=True)
    db.leave(spare.id)
    assert spare.wait_departed(timeout=60)


def test_the_last_process_of_a_shared_store_drains_it_despite_a_command(service):
    host, db, _ = together(lambda n: service.shared(n, ephemeral=True), range(3))
    db.put_many(DATA, timeout=30)
    workers, node = [service.shared(0, ephemeral=True) for _ in range(2)], host.status().node
    command = service.enter_context(distkv.connect(service.dir(0)))
    host.close()
    assert until(workers[0].status).node == node
    together(distkv.Client.close, workers)
    until(lambda: replicas(db) == [4, 4])
    assert is_whole(command)


def test_groups_shrink_and_grow_back_although_moves_are_paused(service):
    nodes = service.three(ephemeral=True)
    db = nodes[0].client()
    db.tune(paused=True)
    nodes[2].close()
    service.node(3, ephemeral=True)
    until(lambda: replicas(db) == [4, 4, 4])


@pytest.mark.parametrize("shared", [False, True])
def test_a_process_that_exits_during_its_start_gives_back_its_replicas(service, shared):
    db = service.node(0, join=[], bootstrap_expect=None, ephemeral=True).client()
    db.put_many(DATA | {f"large {n}": os.urandom(200_000) for n in range(64)}, timeout=30)
    program = f"""
import distkv, threading, contextlib
opened = []
def start():
    with contextlib.suppress(distkv.CancelledError):
        opened.append(distkv.open({str(service.dir(1))!r}, shared={shared}, ephemeral=True, **{service.settings(1)!r}))
threading.Thread(target=start, daemon=True).start()
with distkv.connect({service.address(0)!r}) as db:
    while not (db.status().moves or opened):
        pass
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
    until(lambda: replicas(db) == [4])
    assert is_whole(db)


@pytest.mark.parametrize("opening", ["distkv.connect(url)", "Cache(url); db.get('key')"])
def test_sigterm_drains_a_program_that_does_not_handle_it(service, opening):
    db = service.node(0, join=[], bootstrap_expect=None, ephemeral=True).client()
    db.put_many(DATA, timeout=30)
    program = f"""
import distkv, signal
from distkv.contrib.cachelib import Cache
url = "distkv://{service.dir(1)}?ephemeral=true&join={service.address(0)}"
db = {opening}
signal.raise_signal(signal.SIGTERM)
"""
    assert subprocess.run([sys.executable, "-c", program], check=False, timeout=60).returncode == -signal.SIGTERM
    until(lambda: replicas(db) == [4])
    assert is_whole(db)
