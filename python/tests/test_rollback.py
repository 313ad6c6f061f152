"""`restore --replace` goes back to a backup, and the commands that read look at one."""

import json
import subprocess
import sys
import time

import distkv
import pytest

OLD = {b"orders/1": b"tea", b"orders/2": b"milk", b"orders/next": b"2", b"users/ada": b"old"}


def cli(*arguments):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture
def node():
    """A new one for each test."""
    with distkv.Node(partitions=4) as node:
        yield node


@pytest.fixture
def backup(db, tmp_path):
    """Of a store that a bad release has changed since."""
    db.put_many(OLD)
    db.backup(tmp_path / "old.dkv")
    db.put_many({"orders/3": "bad", "orders/next": "3", "users/ada": "new"})
    db.delete("orders/2")
    return tmp_path / "old.dkv"


@pytest.fixture
def restore(node, backup):
    return lambda *flags: cli("restore", backup, "--endpoints", node.address, "--yes", *flags)


def test_replace_makes_the_prefix_as_it_was(db, restore):
    unchanged = db.get_entry("orders/1").revision
    with db.lease(60) as lease:
        db.put("orders/worker", "alive", lease=lease)
        result = restore("--prefix", "orders/", "--replace", "--json")
        assert result.returncode == 0, result.stderr
        assert dict(db.scan()) == OLD | {b"users/ada": b"new", b"orders/worker": b"alive"}
    assert json.loads(result.stdout) == {"restored": 1, "overwritten": 1, "kept": 1, "deleted": 1, "skipped": 0}
    assert db.get_entry("orders/1").revision == unchanged
    assert db.increment("orders/next") == 3


def test_replace_warns_of_a_key_that_is_leased_now(db, restore):
    with db.lease(60) as lease:
        db.put("orders/1", "leased", lease=lease)
        assert "1 keys of the backup are not restored" in restore("--prefix", "orders/", "--replace").stderr
        assert db.get("orders/1") == b"leased"


def test_replace_without_a_prefix_leaves_locks_and_queues(db, restore):
    db.queue("mail").put("welcome")
    with db.lock("deploy"):
        assert restore("--replace").returncode == 0
        assert dict(db) == OLD
    assert db.queue("mail").stats().ready == 1


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        (["--prefix", "order/", "--replace"], "no key with this prefix"),
        (["--prefix", "orders/", "--overwrite"], "keys that the backup lacks"),
        (["--prefix", "orders/", "--replace", "--dry-run"], ""),
    ],
)
def test_refusals_and_dry_runs_change_nothing(db, restore, flags, cause):
    before = dict(db)
    result = restore(*flags)
    assert (result.returncode != 0) == bool(cause)
    assert cause in result.stderr
    assert dict(db) == before
    db.put("orders/4", "writes go on")


def test_overwrite_keeps_newer_keys_if_told_to(db, restore):
    assert restore("--prefix", "orders/", "--overwrite", "--keep-newer").returncode == 0
    assert dict(db) == OLD | {b"users/ada": b"new", b"orders/3": b"bad"}


def test_commands_read_a_backup_and_a_stopped_directory(backup, tmp_path):
    distkv.restore(backup, tmp_path / "restored")
    for source in backup, tmp_path / "restored":
        assert cli("get", "orders/2", "--from", source).stdout.strip() == "milk"
        assert cli("scan", "--prefix", "users/", "--from", source).stdout == "users/ada\told\n"
        dumped = map(json.loads, cli("dump", "--from", source).stdout.splitlines())
        assert {pair["key"].encode(): pair["value"].encode() for pair in dumped} == OLD


def test_a_dump_of_a_backup_leaves_out_what_has_expired_since(db, tmp_path):
    db.put("long", "session", ttl=3600)
    db.put("short", "session", ttl=2)
    db.backup(tmp_path / "old.dkv")
    expired = time.time() + 2
    while time.time() < expired:
        time.sleep(0.05)
    [pair] = map(json.loads, cli("dump", "--from", tmp_path / "old.dkv").stdout.splitlines())
    assert pair["key"] == "long"
    assert 3_500_000 < pair["ttl_ms"] <= 3_598_000
