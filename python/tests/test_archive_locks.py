"""A recovery from the archive keeps what programs on the stopped cluster still hold."""

import subprocess
import sys

import distkv
import pytest


@pytest.fixture
def archived(tmp_path):
    archive = str(tmp_path / "archive")
    command = [sys.executable, "-m", "distkv", "archive", "create", archive, "--cluster-name", "shop"]
    subprocess.run(command, check=True, timeout=60)
    return {"ephemeral": True, "cluster_name": "shop", "archive": archive}


def test_held_locks_return_and_released_ones_do_not(tmp_path, archived):
    with distkv.open(tmp_path / "old", **archived) as db:
        held = db.lock("held", ttl=600)
        leadership = db.campaign("leader", "ada", ttl=600)
        db.enqueue_many("mail", ["welcome"])
        job = db.queue("mail").claim(10, ttl=600)
        released = db.lock("released", ttl=600)
        db.drain()
        # The final record has this lock, and lacks the next.
        released.release()
        late = db.lock("late", ttl=600)
    assert job.value == b"welcome"

    with distkv.open(tmp_path / "new", **archived) as db:
        for name, lock in {"held": held, "late": late}.items():
            assert db.try_lock(name) is None
            assert db.get_entry(f"_locks/{name}").revision == lock.token
            assert 500 < db.ttl(f"_locks/{name}").remaining < 601
        leader = db.leader("leader")
        assert (leader.value, leader.revision) == (b"ada", leadership.token)
        assert db.queue("mail").claim(0) is None
        with db.try_lock("released") as lock:
            assert lock.token > late.token


def test_a_renewal_after_the_final_record_is_archived(tmp_path, archived):
    with distkv.open(tmp_path / "old", **archived) as db:
        lock = db.lock("payout", ttl=60, manual_renewal=True)
        db.drain()
        db.set_ttl("_locks/payout", 600, if_revision=lock.token)
    with distkv.open(tmp_path / "new", **archived) as db:
        assert db.ttl("_locks/payout").remaining > 500


def test_a_recovered_lock_ends_with_its_ttl(tmp_path, archived):
    with distkv.open(tmp_path / "old", **archived) as db:
        old = db.lock("payout", ttl=3)
    with distkv.open(tmp_path / "new", **archived) as db, db.lock("payout", timeout=60) as lock:
        assert lock.token > old.token


def test_a_restore_by_hand_omits_locks(tmp_path, archived):
    with distkv.open(tmp_path / "old", **archived) as db:
        db.put("key", "value")
        lock = db.lock("payout", ttl=600)
    verified = distkv.verify_backup(archived["archive"])
    assert (verified.keys, verified.omitted) == (1, 1)

    distkv.restore(archived["archive"], tmp_path / "offline")
    with distkv.open(tmp_path / "offline") as offline, distkv.open(tmp_path / "online") as online:
        online.restore(archived["archive"])
        for db in (offline, online):
            with db.try_lock("payout") as again:
                assert again.token > lock.token


def test_the_archive_has_no_locks_while_the_previous_release_may_read_it(tmp_path, archived):
    with distkv.open(tmp_path / "old", feature_level=18, **archived) as db:
        old = db.lock("payout", ttl=600)
    with distkv.open(tmp_path / "new", **archived) as db, db.try_lock("payout") as lock:
        assert lock.token > old.token
