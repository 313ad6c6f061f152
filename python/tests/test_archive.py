"""The archive in a directory. `make test-archive` has the tests that need a bucket, or wait for a cluster's silence."""

import math
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, together, until


@pytest.fixture
def archived(service):
    return {"ephemeral": True, "cluster_name": "shop", "archive": created(service.root / "archive")}


def created(archive):
    done = cli("archive", "create", archive, "--cluster-name", "shop")
    assert (done.returncode, done.stderr) == (0, "")
    return archive


def is_archived(db):
    """Waits until the archive has all that was acknowledged before the call."""
    began = time.monotonic()
    return until(lambda: (db.health_report().archive_lag_ms or math.inf) < 1000 * (time.monotonic() - began))


def objects(settings, folder):
    return sorted((settings["archive"] / folder).glob("*[0-9]"))


def cli(*arguments, **variables):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, env=os.environ | variables, check=False)


def test_the_command_creates_an_archive_once_and_for_one_name(service, archived):
    create = ["archive", "create", archived["archive"], "--cluster-name"]
    assert "no backup or archived state" in cli("verify", archived["archive"]).stderr
    with distkv.open(service.dir(0), **archived) as db:
        db.put_many(DATA)
        assert "exists already" in cli(*create, "shop").stdout
        # Version 0.4.0 wrote no marker.
        shutil.rmtree(archived["archive"] / "marker")
        assert "given=`mail` found=`shop`" in cli(*create, "mail").stderr
        assert "exists already" in cli(*create, "shop").stdout
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA)
    for location, cause in [(service.root / "volume/archive", "mounted"), ("s3:/bucket", "not the URL of a bucket")]:
        assert cause in cli("archive", "create", location, "--cluster-name", "shop").stderr
    assert not (service.root / "volume").exists()


@pytest.mark.skipif(sys.platform != "linux", reason="needs LD_PRELOAD")
@pytest.mark.parametrize("code", ["EPERM", "EOPNOTSUPP"])
def test_a_volume_without_hard_links_is_named(tmp_path, code):
    source, library = tmp_path / "no_links.c", tmp_path / "no_links.so"
    source.write_text(f"#include <errno.h>\nint linkat(void) {{ errno = {code}; return -1; }}\n")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    done = cli("archive", "create", tmp_path / "archive", "--cluster-name", "shop", LD_PRELOAD=str(library))
    assert done.returncode == 1
    assert "has no hard links" in done.stderr


def test_a_service_returns_after_all_its_instances_have_stopped(service, archived):
    nodes = service.three(**archived)
    with nodes[0].client() as db:
        db.enqueue_many("mail", ["first", "second"])
        db.put("session", "ada", ttl=600)
        lease = db.lease(600)
        db.put("worker", "up", lease=lease)
        with db.lock("job") as lock:
            token = lock.token
        together(lambda node: node.close(), nodes)
    for n in range(3):
        shutil.rmtree(service.dir(n))

    nodes = together(lambda n: service.node(n, **archived), range(3))
    with nodes[2].client() as db:
        assert is_whole(db)
        assert (db.get("worker"), db.queue("mail").claim(10).value) == (None, b"first")
        assert 500 < db.ttl("session").remaining < 600
        with db.lock("job") as lock:
            assert lock.token > token
        until(db.health)
    together(lambda node: node.close(), nodes)


@pytest.mark.parametrize(("shared", "level"), [(False, 18), (False, 19), (True, 19)])
def test_a_write_after_the_drain_survives_a_kill(service, archived, run, shared, level):
    settings = archived | {"archive": str(archived["archive"]), "shared": shared, "feature_level": level}
    program = f"""
        import distkv, os
        db = distkv.open({str(service.dir(0))!r}, **{settings!r})
        db.put("before", "1")
        db.drain()
        db.put("after", "2")
        os.kill(os.getpid(), 9)
    """
    assert run(program).returncode == -9
    with distkv.Node(in_memory=True, start_timeout=20, **archived) as node:
        assert dict(node.client().scan()) == {b"before": b"1", b"after": b"2"}


def test_a_write_through_a_drained_instance_waits_for_the_archive_after_the_final_record(service, archived):
    join = ",".join(map(service.address, range(2)))
    flags = ["--ephemeral", "--join", join, "--bootstrap-expect", 2, "--cluster-name", "shop", "--drain-timeout", 3]
    last = service.serve(0, *flags, "--archive", archived["archive"])
    with distkv.Node(service.dir(1), listen=service.address(1), join=join, bootstrap_expect=2, **archived) as other:
        cluster_of(last)
        other.drain()
        assert cli("drain", service.dir(0)).returncode == 0
        other.client().put("forwarded", "yes")
        assert distkv.verify_backup(archived["archive"]).keys == 1


def test_the_lag_is_unknown_after_a_restart_until_the_archive_answers(service, archived):
    volume = service.root / "volume"
    volume.mkdir()
    archived |= {"archive": created(volume / "archive"), "ephemeral": False}
    with distkv.open(service.dir(0), **archived) as db:
        assert is_archived(db)
    volume.rename(service.root / "unmounted")
    with distkv.Node(service.dir(0), **archived) as node:
        assert node.client().health_report().archive_lag_ms is None
        assert "distkv_archive_lag_seconds inf" in node.metrics()


def test_the_last_member_keeps_trying_while_the_archive_fails(service, archived):
    volume, away = service.root / "volume", service.root / "unmounted"
    volume.mkdir()
    archived["archive"] = created(volume / "archive")
    with distkv.Node(service.dir(0), archive_interval=0.1, **archived) as node, ThreadPoolExecutor() as pool:
        db = node.client()
        assert is_archived(db)
        volume.rename(away)
        db.put_many(DATA)
        until(lambda: not db.health())
        drain = pool.submit(node.drain)
        until(lambda: b"the archive fails" in (service.dir(0) / "distkv-drain").read_bytes())
        with pytest.raises(distkv.TimeoutError):
            db.put("key 0", "value", timeout=0.2)
        away.rename(volume)
        drain.result()
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA)


def test_recovery_keeps_a_pinned_feature_level(service, archived):
    for n in range(2):
        with distkv.open(service.dir(n), feature_level=18, **archived) as db:
            assert (db.increment("starts"), db.upgrade_status().level) == (n + 1, 18)


def test_a_node_on_a_persistent_disk_waits_for_its_peers_instead_of_refusing_the_archive(service, archived):
    with distkv.open(service.dir(3), **archived) as db:
        db.put_many(DATA)
    with pytest.raises(distkv.UnavailableError, match="bootstrap needs every node"):
        service.node(0, start_timeout=1, **archived | {"ephemeral": False})


@pytest.mark.parametrize("level", [18, 19])
def test_a_stopped_member_resumes_as_the_same_cluster(service, archived, level):
    archived["feature_level"] = level
    with distkv.open(service.dir(0), **archived) as db:
        db.put_many(DATA)
        cluster = db.status().cluster
    with distkv.open(service.dir(0), **archived) as db:
        db.put("resumed", "yes")
        assert db.status().cluster == cluster
        until(lambda: b'"is_final":false' in objects(archived, "records")[-1].read_bytes())
        until(lambda: not (service.dir(0) / "distkv-archive-final").exists())
    with distkv.open(service.dir(1), **archived) as db:
        assert is_whole(db)
        assert db.get("resumed") == b"yes"
    assert cli("salvage", service.dir(0)).returncode == 0


def test_a_running_cluster_adds_the_archive_and_skips_idle_increments(service, archived):
    with distkv.open(service.dir(0)) as db:
        db.put_many(DATA)
        assert db.health_report().archive_lag_ms is None
    with distkv.Node(service.dir(0), archive_interval=0.1, **archived | {"ephemeral": False}) as node:
        db = node.client()
        assert is_archived(db)
        db.delete("key 7")
        assert all(is_archived(db) for _ in range(4))
        assert len(objects(archived, "records")) == 2
        assert "distkv_archive_lag_seconds" in node.metrics()
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA) - 1
    with pytest.raises(distkv.InvalidArgumentError, match="only an ephemeral node recovers"):
        distkv.open(service.dir(1), **archived | {"ephemeral": False})


def test_a_restore_at_a_time_undoes_later_writes(service, archived):
    with distkv.open(service.dir(0), shared=True, archive_interval=0.1, **archived) as db:
        db.put_many(DATA | {b"other": b"old"})
        assert is_archived(db)
        assert is_archived(db)
        good = datetime.now(UTC).astimezone().isoformat()
        db.put_many({"key 1": "wrong", "other": "new"})
        db.delete("key 2")
        assert is_archived(db)

        restore = ["restore", archived["archive"], "--at"]
        done = cli(*restore, good, "--prefix", "key ", "--overwrite", "--endpoints", service.dir(0))
        assert done.returncode == 0, done.stderr
        assert is_whole(db)
        assert db.get("other") == b"new"
        assert cli(*restore, good, "--data-dir", service.dir(1)).returncode == 0
        assert "earliest=" in cli(*restore, "1h ago", "--data-dir", service.dir(2)).stderr
        assert "future" in cli(*restore, "2999-01-31T09:30:00Z", "--data-dir", service.dir(2)).stderr
        assert "offset" in cli(*restore, "2030-01-31 09:30:00", "--data-dir", service.dir(2)).stderr
    with pytest.raises(distkv.WrongClusterError, match="data of another cluster"):
        distkv.open(service.dir(1), **archived)
    with distkv.open(service.dir(1)) as db:
        assert db.get("other") == b"old"


def test_old_states_are_deleted(service, archived):
    with distkv.open(service.dir(0), archive_interval=0.1, archive_retention=1, **archived) as db:
        (first, *_) = until(lambda: objects(archived, "records"))
        until(lambda: db.put("key", str(time.time())) and not first.exists())
        db.put("key", "last")
    with distkv.open(service.dir(1), **archived) as db:
        assert db.get("key") == b"last"


def test_a_start_on_a_wrong_or_damaged_archive_fails_and_changes_nothing(service, archived):
    with distkv.open(service.dir(0), **archived) as db:
        db.put_many(DATA)
    with pytest.raises(distkv.WrongClusterError, match="given=`mail` found=`shop`"):
        distkv.open(service.dir(1), **archived | {"cluster_name": "mail"})
    with pytest.raises(distkv.InvalidArgumentError, match=r"mounted.*volume/archive"):
        distkv.open(service.dir(1), **archived | {"archive": service.root / "volume/archive"})
    part = objects(archived, "parts")[-1]
    intact = part.read_bytes()
    part.write_bytes(intact[:-1])
    with pytest.raises(distkv.CorruptionError, match=part.name):
        distkv.open(service.dir(1), **archived)
    assert len(objects(archived, "epochs")) == 1
    part.write_bytes(intact)
    with distkv.open(service.dir(1), **archived) as db:
        assert is_whole(db)


def test_a_single_node_does_not_take_over_from_a_running_service(service, archived):
    nodes = service.three(**archived)
    assert is_archived(nodes[0].client())
    with pytest.raises(distkv.InvalidArgumentError, match="a node without join does not take it over"):
        distkv.open(service.dir(3), **archived)
    together(lambda node: node.close(), nodes)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"cluster_name": None}, "needs cluster_name"),
        ({"archive": None, "archive_interval": 5}, "need archive"),
        ({"archive_interval": 0}, "archive_interval"),
        ({"archive_retention": "1y"}, "archive_retention"),
        ({"archive": "data/archive"}, "inside the data directory"),
        ({"archive": "s3:/bucket/shop"}, "pass it as text"),
        ({"archive": "https://host/bucket"}, "not the URL of a bucket"),
        ({"archive": "s3://key:secret@bucket/shop"}, "takes no credentials"),
    ],
)
def test_settings_that_would_keep_no_archive_are_refused(tmp_path, monkeypatch, archived, settings, message):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(distkv.InvalidArgumentError, match=message) as raised:
        distkv.open("data", **archived | settings)
    assert "secret" not in str(raised.value)
