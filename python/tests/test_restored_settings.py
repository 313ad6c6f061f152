"""Quotas and the settings of `tune` return from backups and from the archive."""

import json
import subprocess
import sys

import distkv
import pytest
from instances import cluster_of, until


def cli(*arguments):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout


def manage(db, *arguments):
    return cli(*arguments, "--endpoints", db.status().address)


def set_everything(db):
    db.add_user("ada")
    manage(db, "quota", "rate", "ada", 50)
    manage(db, "quota", "size", "uploads/", 1000, "--yes")
    manage(db, "quota", "size", "cache/", 2000, "--evict", "--keep", "cache/z", "--keep", "cache/a", "--yes")
    db.tune(moves_per_node=4, move_rate=2 << 20, dead_node_timeout=77, max_dead_fraction=0.75)
    db.rescale(split_size=64 << 20)


def settings_of(db):
    quotas = json.loads(manage(db, "quota", "list", "--json"))
    sizes = {size["prefix"]: (size["limit_bytes"], size["evict"], size["keep"]) for size in quotas["sizes"]}
    return json.loads(manage(db, "tune", "--json")) | {"rates": quotas["rates"], "sizes": sizes}


def is_refused(db, key):
    try:
        db.put(key, "value")
    except distkv.TooLargeError:
        return True
    return False


@pytest.fixture
def archived(tmp_path):
    cli("archive", "create", tmp_path / "archive", "--cluster-name", "shop")
    return {"ephemeral": True, "cluster_name": "shop", "archive": tmp_path / "archive"}


@pytest.fixture
def expected(tmp_path):
    """The settings of a paused cluster that leaves `source` and `backup`, as they are without the pause."""
    with distkv.Node(tmp_path / "source") as node, node.client() as db:
        db.put("uploads/large", bytes(100_000))
        set_everything(db)
        settings = settings_of(db)
        db.tune(paused=True)
        db.backup(tmp_path / "backup")
    assert (len(settings["rates"]), len(settings["sizes"]), settings["paused"]) == (1, 2, False)
    return settings


@pytest.mark.parametrize("file", ["backup", "salvaged"])
def test_a_restored_directory_has_the_settings(tmp_path, expected, file):
    cli("salvage", tmp_path / "source", "--out", tmp_path / "salvaged")
    distkv.restore(tmp_path / file, tmp_path / "restored")
    with distkv.Node(tmp_path / "restored") as node, node.client() as db:
        assert settings_of(db) == expected
        until(lambda: is_refused(db, "uploads/more"))


def test_an_online_restore_adds_the_settings_that_the_cluster_lacks(tmp_path, expected):
    with distkv.Node(tmp_path / "target") as node, node.client() as db:
        db.tune(moves_per_node=2)
        manage(db, "quota", "size", "uploads/", 5000, "--yes")
        db.restore(tmp_path / "backup")
        expected["moves_per_node"] = 2
        expected["sizes"]["uploads/"] = (5000, False, [])
        assert settings_of(db) == expected


@pytest.mark.usefixtures("expected")
def test_a_prefix_restore_changes_no_setting(tmp_path):
    with distkv.Node(tmp_path / "target") as node, node.client() as db:
        before = settings_of(db)
        manage(db, "restore", tmp_path / "backup", "--prefix", "uploads/", "--yes")
        assert "uploads/large" in db
        assert settings_of(db) == before


def test_a_tuned_replication_factor_yields_only_to_that_of_the_restore(tmp_path):
    with distkv.open(tmp_path / "source", replication_factor=3) as db:
        db.rescale(replication_factor=5)
        db.backup(tmp_path / "backup")
    for given, factor in [(None, 5), (1, 1)]:
        distkv.restore(tmp_path / "backup", tmp_path / str(factor), replication_factor=given)
        with distkv.open(tmp_path / str(factor), replication_factor=3) as db:
            assert db.scaling().settings.replication_factor == factor


def test_settings_that_change_after_the_final_record_are_recovered(tmp_path, archived):
    with distkv.Node(tmp_path / "old", replication_factor=3, **archived) as node, node.client() as db:
        node.drain()
        set_everything(db)
        db.rescale(replication_factor=5)
        settings = settings_of(db)
        db.tune(paused=True)
    with distkv.Node(tmp_path / "new", replication_factor=3, **archived) as node, node.client() as db:
        assert settings_of(db) == settings


def test_a_setting_through_a_drained_instance_waits_for_the_archive(service, archived):
    join = ",".join(map(service.address, range(2)))
    flags = ["--ephemeral", "--join", join, "--bootstrap-expect", 2, "--cluster-name", "shop", "--drain-timeout", 3]
    last = service.serve(0, *flags, "--archive", archived["archive"])
    with distkv.Node(service.dir(1), listen=service.address(1), join=join, bootstrap_expect=2, **archived) as other:
        cluster_of(last)
        other.drain()
        cli("drain", service.dir(0))
        other.client().tune(moves_per_node=4)
        distkv.restore(archived["archive"], service.root / "restored")
    with distkv.open(service.root / "restored") as db:
        assert db.tune().moves_per_node == 4
