"""Committed data directories open with every key, value and revision. Needs no build of a release."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY
from celery_apps import celery_app, take_task
from distkv.contrib.django import Cache
from nodes import Cluster
from processes import run

# Each archive holds n0, n1, ... of a cluster that was ended by SIGKILL, so some writes are only in the WAL.
# The digest is the SHA-256 of the `repr` of the sorted list of (key, value, revision).
FIXTURES = {
    "format-1.tar.xz": (2802, "ac374ca0c6aec2d0977b2d41658815aefc0b7a80400ac953760a2447d965a66f"),
    "level-6.tar.xz": (1591, "4f0844afdd4286a3e8ab42d021e96665a407b335469fd1726e929985b7cc9109"),
    "level-10.tar.xz": (1002, "01650896f2c493a765d100b5c6ab539aa580adaec8b295f04e47ed9a1e28171f"),
    "level-13.tar.xz": (1099, "ff2addb22bcff76a53a8dce52a1f648ca634ca203fdec72a5994189cad9e868b"),
}
# The prefixes that a digest covers, if not all keys. Jobs and cache entries are checked through their own APIs.
PREFIXES = {"level-10.tar.xz": ("plain/", "user/"), "level-13.tar.xz": ("plain/",)}
FLAGS = {"level-13.tar.xz": ("--ephemeral", "--local-reads")}


@contextmanager
def opened(archive: str, directory: Path) -> Iterator[distkv.Client]:
    run("tar", "-xf", Path(__file__).parent / "fixtures" / archive, "-C", directory)
    with Cluster(directory, len(list(directory.glob("n?")))) as cluster:
        for node in cluster.nodes:
            run(NEW_BINARY, "verify", node.directory)
        cluster.reopen(NEW_BINARY, *FLAGS.get(archive, ()))
        with distkv.connect(cluster.endpoints, timeout=60) as client:
            yield client


def pairs(client: distkv.Client, archive: str) -> list[tuple[bytes, bytes]]:
    return [pair for prefix in PREFIXES.get(archive, [""]) for pair in client.scan(prefix=prefix)]


def take_jobs(queue: distkv.Queue) -> list[tuple[bytes, int]]:
    """Acknowledges the ready jobs, and returns their values and attempts."""
    taken = []
    for _ in range(queue.stats().ready):
        job = queue.claim(timeout=60)
        taken.append((job.value, job.attempts))
        job.ack()
    return taken


def keys_with_ttl(client: distkv.Client) -> set[bytes]:
    remaining = {key: seconds for key, _ in client.scan() if (seconds := client.ttl(key).remaining) is not None}
    # The fixture's TTLs are decades long.
    assert min(remaining.values()) > 1e8
    return set(remaining)


@pytest.mark.parametrize("archive", FIXTURES)
def test_fixture_opens_with_all_data(archive: str, tmp_path: Path) -> None:
    with opened(archive, tmp_path) as client:
        rows = []
        for key, value in pairs(client, archive):
            entry = client.get_entry(key)
            assert entry is not None, key
            assert entry.value == value, key
            rows.append((key, value, entry.revision))
        assert (len(rows), hashlib.sha256(repr(rows).encode()).hexdigest()) == FIXTURES[archive]

        key, _, revision = max(rows, key=lambda row: row[2])
        assert client.put(key, "updated", if_revision=revision) > revision
        assert client.get(key) == b"updated"


def test_level_6_keeps_ttls_cursor_fencing_token_and_backup(tmp_path: Path) -> None:
    with opened("level-6.tar.xz", tmp_path) as client:
        saved = json.loads((tmp_path / "expected.json").read_text())
        expiring = {key for key, _ in client.scan(prefix="ttl/")}
        assert keys_with_ttl(client) == expiring

        distkv.restore(tmp_path / "store.backup", tmp_path / "restored")
        with distkv.open(tmp_path / "restored") as restored:
            assert list(restored.scan()) == list(client.scan())
            assert keys_with_ttl(restored) == expiring

        with client.watch(prefix="config/", cursor=saved["cursor"]) as watch:
            assert {watch.next(timeout=60).key for _ in range(20)} == {b"config/%d" % index for index in range(20)}
        with client.lock("job", timeout=60) as lock:
            assert lock.token > saved["token"]


def test_level_10_keeps_key_groups_jobs_quota_cache_and_backup(tmp_path: Path) -> None:
    archive = "level-10.tar.xz"
    jobs = [(b"tried", 2)] + [(b"job %d" % index, 1) for index in range(10)]
    with opened(archive, tmp_path) as client:
        saved = json.loads((tmp_path / "expected.json").read_text())
        distkv.restore(tmp_path / "store.backup", tmp_path / "restored")
        with distkv.open(tmp_path / "restored") as restored:
            assert pairs(restored, archive) == pairs(client, archive)
            assert take_jobs(client.queue("mail")) == jobs
            assert sorted(take_jobs(restored.queue("mail"))) == sorted(jobs)
            for store in (client, restored):
                assert [(rule.prefix, rule.segments) for rule in store.colocations()] == [(b"user/", 1)]
                assert store.ttl("plain/counter").remaining > 1e8
                assert store.queue("mail").stats().delayed == 1
                assert [job.value for job in store.queue("mail").dead()] == [b"dead"]
                cache = Cache(store, {})
                assert (cache.get("cart/1"), cache.incr("n")) == ({"items": [1, 2]}, 42)

        quotas = run(NEW_BINARY, "quota", "list", "--json", "--endpoints", client.status().address, "--timeout=60")
        assert [quota["prefix"] for quota in json.loads(quotas)["sizes"]] == ["logs/"]
        with client.watch(prefix="user/7/", cursor=saved["cursor"]) as watch:
            assert watch.next(timeout=60).key == b"user/7/new"
        with client.lock("job", timeout=60) as lock:
            assert lock.token > saved["token"]


def test_level_13_keeps_members_deduplication_key_celery_values_and_backup(tmp_path: Path) -> None:
    archive = "level-13.tar.xz"
    with opened(archive, tmp_path) as client:
        saved = json.loads((tmp_path / "expected.json").read_text())
        assert client.get("late") == b"only in the log"
        assert (client.upgrade_status().level, len(client.members())) == (13, 4)
        distkv.restore(tmp_path / "store.backup", tmp_path / "restored")
        with distkv.open(tmp_path / "restored") as restored:
            assert pairs(restored, archive) == pairs(client, archive)
            for store in (client, restored):
                mail = store.queue("mail")
                assert str(mail.put_once("again", key="k")) == saved["once"]
                assert mail.stats().ready == 3
                assert [job.error for job in mail.dead()] == ["no such mailbox"]
                assert store.ttl("plain/ttl/1").remaining > 1e8

        with celery_app("distkv", client.status().address) as app:
            assert app.backend.get_result("done") == 42
            assert take_task(app) == ("waiting", [2, 3])


def test_an_archive_of_version_1_recovers_with_its_increments(tmp_path: Path) -> None:
    run("tar", "-xf", Path(__file__).parent / "fixtures/archive-1.tar.xz", "-C", tmp_path)
    with distkv.open(tmp_path / "data", ephemeral=True, cluster_name="shop", archive=tmp_path / "archive") as client:
        stored = sorted((key, value, client.get_entry(key).revision) for key, value in client.scan(prefix="plain/"))
        digest = hashlib.sha256(repr(stored).encode()).hexdigest()
        assert (len(stored), digest) == (299, "f891b96af6594c8f0f8643265638289192e852be1eecaf96fd7a6de6ab85a3f8")
        assert take_jobs(client.queue("mail")) == [(b"first", 1), (b"second", 1), (b"third", 1)]
        assert keys_with_ttl(client) == {b"session"}
        assert client.get("user/1/name") == b"Ada"
