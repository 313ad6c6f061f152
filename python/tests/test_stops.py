"""The quorum writes the final record, and a deploy makes the archive upload only what has changed."""

import json
import math
import os
import shutil
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, replicas, together, until

BULK = {f"bulk {n}".encode(): os.urandom(1000) for n in range(1000)}


def cli(*arguments):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture
def archived(service):
    archive = service.root / "archive"
    assert cli("archive", "create", archive, "--cluster-name", "shop").returncode == 0
    return {"ephemeral": True, "cluster_name": "shop", "archive": archive}


def is_archived(db):
    began = time.monotonic()
    return until(lambda: (db.health_report().archive_lag_ms or math.inf) < 1000 * (time.monotonic() - began))


def last_record(archived):
    line, text = max((archived["archive"] / "records").glob("*[0-9]")).read_text().split("\n")
    return json.loads(text)["cut"] | {"version": int(line.split()[1])}


def uploaded(archived):
    return sum(part.stat().st_size for part in (archived["archive"] / "parts").iterdir())


def serve_three(service, archived):
    join = ",".join(map(service.address, range(3)))
    flags = ["--ephemeral", "--cluster-name=shop", "--archive", archived["archive"], "--archive-interval=1h"]
    servers = [service.serve(n, *flags, "--join", join, "--bootstrap-expect=3") for n in range(3)]
    together(cluster_of, servers)
    db = service.enter_context(distkv.connect(join, timeout=30))
    until(db.health)
    db.put_many(DATA)
    return servers, db


def test_all_replicas_stay_and_a_write_after_the_drains_survives_a_kill_of_all(service, archived):
    servers, db = serve_three(service, archived)
    nodes = [service.run("drain", service.dir(n)) for n in range(3)]
    assert [node.wait(60) for node in nodes] == [0, 0, 0]
    assert last_record(archived)["point"]["is_final"]
    db.put("late", "write")
    for server in servers:
        server.kill()
    with distkv.open(service.dir(3), **archived) as successor:
        assert is_whole(successor)
        assert successor.get("late") == b"write"


def test_members_that_restart_on_their_disks_cancel_the_stop(service, archived):
    servers, db = serve_three(service, archived)
    cluster = db.status().cluster
    for server in servers:
        server.terminate()
    assert [server.wait(60) for server in servers] == [0, 0, 0]
    assert last_record(archived)["point"]["stop"] == 1

    db = together(lambda n: service.node(n, partitions=None, **archived), range(3))[0].client()
    until(lambda: last_record(archived)["point"]["stop"] == 2)
    assert not last_record(archived)["point"]["is_final"]
    assert db.status().cluster == cluster
    assert is_whole(db)


def test_the_previous_level_leaves_the_stop_to_the_last_member_and_writes_version_1(service, archived):
    together(distkv.Node.close, service.three(feature_level=18, **archived))
    record = last_record(archived)
    assert (record["version"], record["point"]["is_final"], record["point"]["stop"]) == (1, True, 0)
    with distkv.open(service.dir(3), **archived) as db:
        assert is_whole(db)
    assert last_record(archived)["version"] == 2


def test_replacing_every_instance_uploads_no_base(service, archived):
    nodes = service.three(**archived)
    with nodes[0].client() as db:
        db.put_many(BULK, by_partition=True)
    # The increment has outweighed the first base, so the next record is a base.
    for value in "first", "second":
        nodes[0].client().put("changed", value)
        assert is_archived(nodes[0].client())
    before = uploaded(archived)
    for n in range(3):
        nodes.append(service.node(3 + n, join=[service.address(2 + n), service.address(3 + n)], **archived))
        db = nodes[-1].client()
        db.put_many({f"during {n} {count}": "deploy" for count in range(20)}, by_partition=True)
        nodes[n].close()
        until(lambda db=db: replicas(db) == [4, 4, 4])
    together(distkv.Node.close, nodes[3:])
    assert uploaded(archived) - before < 20_000
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA) + len(BULK) + 61


def test_restarts_splits_and_recoveries_upload_no_base(service, archived):
    with distkv.open(service.dir(0), archive_interval=0.1, **archived) as db:
        db.put_many(BULK)
        for value in "first", "second":
            db.put("session", value, ttl=600)
            assert is_archived(db)
        expires = time.monotonic() + 600
    before, expected = uploaded(archived), BULK | {b"session": b"second"}
    for count, n in enumerate([0, 1, 2]):
        with distkv.open(service.dir(n), archive_interval=3600, **archived) as db:
            assert dict(db.scan()) == expected
            assert -1 < db.ttl("session").remaining - (expires - time.monotonic()) < 5
            db.put(f"start {count}", "value")
            db.delete(f"bulk {count}")
            expected[f"start {count}".encode()] = b"value"
            del expected[f"bulk {count}".encode()]
            leaves = db.scaling().partitions
            db.split(leaves[0].partition)
            until(lambda leaves=leaves, db=db: len(db.scaling().partitions) > len(leaves))
    assert uploaded(archived) - before < 20_000
    shutil.rmtree(service.dir(0))
    distkv.restore(archived["archive"], service.dir(0))
    with distkv.open(service.dir(0)) as db:
        assert dict(db.scan()) == expected


def test_an_archive_that_a_deploy_has_replaced_is_not_recovered(service, archived):
    replaced = archived | {"archive": service.root / "new archive"}
    assert cli("archive", "create", replaced["archive"], "--cluster-name", "shop").returncode == 0
    nodes = service.three(**archived)
    assert is_archived(nodes[0].client())
    for n in range(3):
        nodes.append(service.node(3 + n, join=[service.address(2 + n), service.address(3 + n)], **replaced))
        nodes[n].close()
        until(lambda: replicas(nodes[-1].client()) == [4, 4, 4])
    nodes[-1].client().put("late", "write")
    together(distkv.Node.close, nodes[3:])
    with pytest.raises(distkv.InvalidArgumentError, match="the archive is out of date"):
        distkv.open(service.dir(6), **archived)
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA)
    with distkv.open(service.dir(7), **replaced) as db:
        assert db.get("late") == b"write"


def passes_probe(node):
    host, port = node.http_address.rsplit(":", 1)
    with suppress(OSError), closing(HTTPConnection(host, int(port), timeout=5)) as http:
        http.request("GET", "/servez")
        return http.getresponse().status == 200
    return False


def test_a_new_instance_is_not_ready_until_the_one_before_has_replaced_a_member(service):
    nodes = service.three(ephemeral=True)
    first = service.node(3, ephemeral=True, http_listen=f"{service.ip(3)}:0")
    until(lambda: passes_probe(first))
    probed = time.monotonic()
    second = service.node(4, ephemeral=True, http_listen=f"{service.ip(4)}:0")
    assert is_whole(second.client())
    # Without data to copy, the wait ends after 10 s in any case.
    assert not passes_probe(second) or time.monotonic() - probed > 9
    nodes[0].drain()
    until(lambda: passes_probe(second))
