"""A service returns with its data, or says that it cannot. The archive is in a directory."""

import os
import shutil
import signal
import subprocess
import sys

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, together, until


def cli(*arguments):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture
def volume(service):
    path = service.root / "volume"
    path.mkdir()
    return path


@pytest.fixture
def archived(volume):
    created = cli("archive", "create", volume / "shop", "--cluster-name", "shop")
    assert created.returncode == 0, created.stderr
    return {"ephemeral": True, "cluster_name": "shop", "archive": volume / "shop"}


def serve(service, archived, *flags):
    return service.serve(0, "--ephemeral", "--cluster-name", "shop", "--archive", archived["archive"], *flags)


def archived_keys(archived):
    has_record = any((archived["archive"] / "records").glob("*[0-9]"))
    return distkv.verify_backup(archived["archive"]).keys if has_record else None


def unmount(volume):
    volume.rename(volume.with_name("unmounted"))
    volume.mkdir()


@pytest.mark.parametrize("ephemeral", [True, False])
def test_a_location_that_is_no_archive_is_refused(service, archived, volume, ephemeral):
    with pytest.raises(distkv.InvalidArgumentError, match="distkv archive create"):
        distkv.open(service.dir(0), **archived | {"archive": volume / "shopp", "ephemeral": ephemeral})
    assert os.listdir(volume) == ["shop"]


def test_a_store_that_a_script_has_created_does_not_replace_the_archive(service, archived):
    with distkv.open(service.dir(0), **archived) as db:
        db.put_many(DATA)
    with distkv.open(service.dir(1)) as db:
        db.put("schema", "2")
    with pytest.raises(distkv.WrongClusterError, match="if a script has created this directory"):
        distkv.open(service.dir(1), **archived)
    with distkv.open(service.dir(1)) as db:
        assert db.get("schema") == b"2"
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA)


def test_a_single_directory_archives_its_last_writes_and_opens_without_the_archive(service, archived, volume):
    settings = archived | {"ephemeral": False}
    for count in (1, 2):
        with distkv.open(service.dir(0), **settings) as db:
            db.put(f"key {count}", "value")
        assert distkv.verify_backup(archived["archive"]).keys == count
    unmount(volume)
    with distkv.open(service.dir(0), **settings) as db:
        assert db.get("key 2") == b"value"
        until(lambda: not db.health())


@pytest.mark.parametrize("writes", [5, 60])
def test_a_directory_from_an_older_copy_is_archived_whole(service, archived, caplog, writes):
    def write(prefix, count):
        # With 60 writes, the log has passed the index of the archive's newer state by the time of the close.
        with distkv.open(service.dir(0), **archived | {"ephemeral": False, "archive_interval": 3600}) as db:
            for n in range(count):
                db.put(f"{prefix}/{n}", "value")
            return dict(db.scan())

    write("kept", 3)
    shutil.copytree(service.dir(0), service.dir(1))
    write("undone", 30)
    shutil.rmtree(service.dir(0))
    service.dir(1).rename(service.dir(0))
    expected = write("later", writes)

    distkv.restore(archived["archive"], service.dir(2))
    with distkv.open(service.dir(2)) as db:
        assert dict(db.scan()) == expected
    if writes == 5:
        until(lambda: "older than its archive" in caplog.text)


def test_a_refused_open_leaves_a_directory_that_can_be_restored_into(service, archived):
    settings = archived | {"ephemeral": False}
    with distkv.open(service.dir(0), **settings) as db:
        db.put_many(DATA)
    with pytest.raises(distkv.InvalidArgumentError, match="distkv restore"):
        distkv.open(service.dir(1), **settings)
    # The second attempt gets the same advice.
    with pytest.raises(distkv.InvalidArgumentError, match="distkv restore"):
        distkv.open(service.dir(1), **settings)
    distkv.restore(archived["archive"], service.dir(1))
    with distkv.open(service.dir(1)) as db:
        assert is_whole(db)
    with pytest.raises(distkv.InvalidArgumentError, match="already holds"):
        distkv.restore(archived["archive"], service.dir(1))


@pytest.mark.parametrize("damage", [os.unlink, lambda part: os.truncate(part, 10)], ids=["missing", "truncated"])
def test_a_final_record_does_not_build_on_a_damaged_part(service, archived, damage):
    parts = archived["archive"] / "parts"
    with distkv.open(service.dir(0), archive_interval=0.1, **archived) as db:
        db.put_many(DATA)
        until(lambda: archived_keys(archived) == len(DATA))
        for part in parts.glob("*[0-9]"):
            damage(part)
    assert distkv.verify_backup(archived["archive"]).keys == len(DATA)


@pytest.mark.parametrize("shared", [False, True])
def test_a_close_fails_if_the_archive_lacks_writes(service, archived, volume, shared):
    db = distkv.open(service.dir(0), shared=shared, drain_timeout=1, **archived)
    unmount(volume)
    db.put("order", "paid")
    with pytest.raises(distkv.Error, match="the archive fails"):
        db.close()


def test_a_server_exits_with_an_error_if_the_archive_lacks_writes(service, archived, volume):
    server = serve(service, archived, "--drain-timeout", 1)
    cluster_of(server)
    unmount(volume)
    server.terminate()
    assert server.wait(30) == 1


def test_a_stopped_member_gives_no_stale_read_beside_its_successor(service, archived):
    old = serve(service, archived)
    cluster_of(old)
    with distkv.connect(service.address(0), timeout=2) as client:
        client.put("flag", "old")
        assert cli("drain", service.dir(0)).returncode == 0
        assert client.get("flag") == b"old"
        # The pause keeps it from noticing the successor, and the request is there when it wakes up.
        old.send_signal(signal.SIGSTOP)
        with distkv.open(service.dir(1), **archived) as db:
            db.put("flag", "new")
            old.send_signal(signal.SIGCONT)
            with pytest.raises((distkv.UnavailableError, distkv.TimeoutError)):
                client.get("flag")
    old.terminate()
    assert old.wait(30) == 0


@pytest.mark.parametrize("kept", ["drained", "one with data", "none, and one address is dead"])
def test_a_final_record_makes_the_old_directories_unnecessary(service, archived, kept):
    nodes = service.three(**archived)
    if kept == "drained":
        for node in nodes[1:]:
            node.drain()
    together(lambda node: node.close(), nodes)
    for n in {"drained": [0], "one with data": [0, 1]}.get(kept, range(3)):
        shutil.rmtree(service.dir(n))
    numbers = range(2) if kept.startswith("none") else range(3)
    nodes = together(lambda n: service.node(n, drain_timeout=6, **archived), numbers)
    assert is_whole(nodes[0].client())
    together(lambda node: node.close(), nodes)


def test_the_last_members_directory_gives_way_to_a_later_cluster(service, archived):
    for n, expected in [(0, 1), (1, 2), (0, 3)]:
        with distkv.open(service.dir(n), **archived) as db:
            assert db.increment("starts") == expected
