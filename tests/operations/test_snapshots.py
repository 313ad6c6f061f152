"""Snapshots and rollbacks beside programs and operators that die or misbehave."""

import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import distkv
import pytest

MIB = 1 << 20
HOLD = """
import sys, distkv
view = distkv.connect(sys.argv[1], tls_dir=sys.argv[2]).snapshot()
print(view.count(), flush=True)
sys.stdin.read()
"""


def until(condition, seconds=90):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def table_bytes(node):
    sizes = 0
    for path in node.directory.rglob("*.sst"):
        with suppress(FileNotFoundError):
            sizes += path.stat().st_size
    return sizes


def test_the_snapshot_of_a_dead_program_frees_its_disk_space(site):
    db, [node] = site.start(1).connect(), site.nodes
    for number in range(40):
        db.put(f"blob/{number}", os.urandom(MIB))
    site.cli("compact", "--all")
    command = [sys.executable, "-c", HOLD, site.endpoints, site.root]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline() == b"40\n"
            db.delete_prefix("blob/")
            site.cli("compact", "--all")
            assert table_bytes(node) > 39 * MIB
        finally:
            holder.kill()
    until(lambda: site.metric(node, "open_snapshots") == 0)
    site.cli("compact", "--all")
    until(lambda: table_bytes(node) < MIB)


def test_one_users_snapshots_stop_neither_the_writes_nor_the_snapshots_of_another(site):
    site.start(3)
    db, greedy = site.connect(), site.connect(site.add_user("greedy"))
    views, refused, stopped = [], threading.Event(), threading.Event()

    def hoard():
        while not stopped.is_set():
            try:
                views.append(greedy.snapshot(timeout=2))
            except distkv.OverloadedError:
                refused.set()
            except distkv.UnavailableError:
                pass

    with ThreadPoolExecutor(32) as pool:
        hoarders = [pool.submit(hoard) for _ in range(32)]
        try:
            writes = 0
            deadline = time.monotonic() + 120
            while not refused.is_set():
                assert time.monotonic() < deadline
                writes = db.increment("writes", timeout=5)
            with db.snapshot() as view:
                assert int(view.get("writes")) == writes
        finally:
            stopped.set()
    for hoarder in hoarders:
        hoarder.result()


def test_an_interrupted_replace_keeps_the_prefix_closed_until_it_is_repeated(site, tmp_path):
    db, backup = site.start(3).connect(), tmp_path / "old.dkv"
    orders = {f"orders/{number}".encode(): os.urandom(1000) for number in range(200)}
    db.put_many(orders)
    site.cli("backup", backup)
    db.put_many(dict.fromkeys([*orders, "orders/new"], "bad"))
    site.cli("quota", "size", "orders/", "1")
    until(lambda: "quota" in site.attempt("put", "orders/new", "bad").stderr)

    replace = ("restore", backup, "--prefix=orders/", "--replace")
    assert "run the restore again" in site.attempt(*replace).stderr
    site.cli("quota", "size", "orders/", "off")
    with pytest.raises(distkv.UnavailableError, match=r"restore is replacing.*orders/"):
        db.delete("orders/1", timeout=1)
    db.put("users/1", "others go on")
    assert any("restore is replacing" in problem for problem in db.health().problems)

    until(lambda: site.attempt(*replace).returncode == 0)
    assert dict(db.scan("orders/")) == orders
    db.put("orders/new", "good")
    site.cli("health", "--wait=60")
