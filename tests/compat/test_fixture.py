"""The directories of killed clusters open with every key, value and revision. See fixtures/README.md."""

import hashlib
import json
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, unpack
from celery_apps import celery_app, take_task
from distkv.contrib.django import Cache
from django.conf import settings
from nodes import FULL_STOP_FORMAT, ROLLING_FORMAT, Cluster, Node, Row, free_address, parse_rows
from processes import run, wait_until


@dataclass(frozen=True)
class Fixture:
    """The rows that a release has read from a cluster, and how to start that cluster."""

    keys: int
    # The SHA-256 of the `repr` of the sorted rows. Without it, the archive has them in rows.jsonl.
    digest: str = ""
    # The keys that are compared. Jobs and cache entries are checked through their own APIs.
    prefixes: tuple[bytes, ...] = (b"",)
    flags: tuple[str, ...] = ()
    # The directories that hold no data.
    spares: tuple[str, ...] = ()


EPHEMERAL = ("--ephemeral", "--local-reads")
CLUSTERS = {
    "format-1": Fixture(2802, "ac374ca0c6aec2d0977b2d41658815aefc0b7a80400ac953760a2447d965a66f"),
    "level-6": Fixture(1591, "4f0844afdd4286a3e8ab42d021e96665a407b335469fd1726e929985b7cc9109"),
    "level-10": Fixture(
        1002, "01650896f2c493a765d100b5c6ab539aa580adaec8b295f04e47ed9a1e28171f", (b"plain/", b"user/")
    ),
    "level-13": Fixture(
        1099, "ff2addb22bcff76a53a8dce52a1f648ca634ca203fdec72a5994189cad9e868b", (b"plain/",), EPHEMERAL, ("n3",)
    ),
    "level-18": Fixture(1100, "94320cbdeac5579963351f9598f85fe57dde5e9c49462f816fff6b4cd5ae919b", (b"plain/",)),
    "unfinalized-13": Fixture(1198, prefixes=(b"plain/", b"late"), flags=EPHEMERAL, spares=("n3",)),
    "metadata-tail-13": Fixture(60),
    "metadata-tail-18": Fixture(60),
    "expired-claim": Fixture(42),
    "full-sessions": Fixture(3),
}


@contextmanager
def started(name: str, directory: Path, missing: str = "") -> Iterator[Cluster]:
    """Starts a fixture's nodes on new addresses, and waits until they have the current feature level."""
    unpack(name, directory)
    with Cluster(directory, len(list(directory.glob("n?")))) as cluster:
        if missing:
            shutil.rmtree(directory / missing)
            cluster.nodes = [node for node in cluster.nodes if node.directory.name != missing]
        formats = [ROLLING_FORMAT if node.format == ROLLING_FORMAT else FULL_STOP_FORMAT for node in cluster.nodes]
        for node in cluster.nodes:
            run(NEW_BINARY, "verify", node.directory)
        if name == "level-18":
            start_service(cluster, directory)
        else:
            cluster.reopen(NEW_BINARY, *CLUSTERS[name].flags)
        for node, expected_format in zip(cluster.nodes, formats, strict=True):
            node.wait_upgraded(expected_format)
        yield cluster


def start_service(cluster: Cluster, directory: Path) -> None:
    """Starts instances that have `peers`, a secret and an archive. `copy` keeps the archive as it was."""
    secret = directory / "secret"
    secret.touch(0o600)
    secret.write_text(json.loads((directory / "expected.json").read_text())["secret"])
    shutil.copytree(directory / "archive", directory / "copy")
    flags = (f"--peers={cluster.endpoints}", "--cluster-name=shop", f"--archive={directory / 'archive'}")
    for node in cluster.nodes:
        node.client_flags = [f"--secret-file={secret}"]
        node.start(NEW_BINARY, *flags, *node.client_flags, f"--http-listen={free_address()}")
    for node in cluster.nodes:
        node.wait_ready()


def credentials(directory: Path) -> dict[str, Path]:
    return {"secret_file": directory / "secret"} if (directory / "secret").exists() else {}


@contextmanager
def opened(name: str, directory: Path) -> Iterator[distkv.Client]:
    with (
        started(name, directory) as cluster,
        distkv.connect(cluster.endpoints, timeout=60, **credentials(directory)) as client,
    ):
        yield client


def pairs(client: distkv.Client, name: str) -> list[tuple[bytes, bytes]]:
    return [pair for prefix in CLUSTERS[name].prefixes for pair in client.scan(prefix=prefix)]


def own_rows(node: Node) -> list[Row]:
    """Reads a stopped node's directory alone: `salvage` applies its log to its state, and keeps the revisions."""
    backup, restored = (node.directory.with_suffix(suffix) for suffix in (".backup", ".restored"))
    run(NEW_BINARY, "salvage", node.directory, "--out", backup, "--allow-missing", "--yes")
    distkv.restore(backup, restored)
    with distkv.open(restored, disk_reserve=0, **credentials(restored.parent)) as client:
        return [(key, value, client.get_entry(key).revision) for key, value in client.scan()]


def metadata(node: Node) -> object:
    """The cluster metadata as this node has applied it."""
    status = json.loads(node.cli("status", "--json"))
    assert status["address"] == node.address
    members = [(row["id"], row["address"], row["replicas"]) for row in json.loads(node.cli("members", "--json"))]
    return status["epoch"], status["partitions"], members


def take_jobs(queue: distkv.Queue) -> list[tuple[bytes, int]]:
    """Acknowledges the ready jobs, and returns their values and attempts."""
    taken = []
    for _ in range(queue.stats().ready):
        job = queue.claim(timeout=60, backoff=0)
        taken.append((job.value, job.attempts))
        job.ack()
    return taken


def keys_with_ttl(client: distkv.Client) -> set[bytes]:
    remaining = {key: seconds for key, _ in client.scan() if (seconds := client.ttl(key).remaining) is not None}
    # The fixture's TTLs are decades long.
    assert min(remaining.values()) > 1e8
    return set(remaining)


# Without n0, the survivors have a bare quorum, and include the replica with the longest unapplied tail.
@pytest.mark.parametrize("missing", ["", "n0"], ids=["all", "without-n0"])
@pytest.mark.parametrize("name", CLUSTERS)
def test_every_replica_has_all_data(name: str, missing: str, tmp_path: Path) -> None:
    fixture = CLUSTERS[name]

    def compared(rows: list[Row]) -> list[Row]:
        return [row for row in rows if row[0].startswith(fixture.prefixes)]

    with started(name, tmp_path, missing) as cluster:
        storing = [node for node in cluster.nodes if node.directory.name not in fixture.spares]
        rows = compared(storing[0].rows())
        assert len(rows) == fixture.keys
        if fixture.digest:
            assert hashlib.sha256(repr(rows).encode()).hexdigest() == fixture.digest
        else:
            assert rows == compared(parse_rows((tmp_path / "rows.jsonl").read_text()))

        with distkv.connect(cluster.endpoints, timeout=60, **credentials(tmp_path)) as client:
            # Unlike a scan, a lookup depends on the mapping from keys to partitions.
            assert client.get_many(key for key, _, _ in rows) == {key: value for key, value, _ in rows}
            # Each replica computes this write's revision from its own counter.
            key, _, revision = newest = max(rows, key=lambda row: row[2])
            rows[rows.index(newest)] = (key, b"updated", updated := client.put(key, "updated", if_revision=revision))
            assert updated > revision
            assert len(client.members()) == len(cluster.nodes) + bool(missing)

        wait_until(lambda: len({repr(metadata(node)) for node in cluster.nodes}) == 1, "equal metadata on all nodes")
        # A replica catches up before it serves a read.
        for node in storing:
            assert compared(node.rows()) == rows, node.directory.name
        for node in cluster.nodes:
            node.stop(signal.SIGKILL)
    for node in storing:
        assert compared(own_rows(node)) == rows, node.directory.name


def test_level_6_keeps_ttls_cursor_fencing_token_and_backup(tmp_path: Path) -> None:
    with opened("level-6", tmp_path) as client:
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
    name = "level-10"
    jobs = [(b"tried", 2)] + [(b"job %d" % index, 1) for index in range(10)]
    with opened(name, tmp_path) as client:
        saved = json.loads((tmp_path / "expected.json").read_text())
        distkv.restore(tmp_path / "store.backup", tmp_path / "restored")
        with distkv.open(tmp_path / "restored") as restored:
            assert pairs(restored, name) == pairs(client, name)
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


@pytest.mark.parametrize("name", ["level-13", "unfinalized-13"])
def test_level_13_keeps_members_deduplication_key_celery_values_and_backup(name: str, tmp_path: Path) -> None:
    with opened(name, tmp_path) as client:
        saved = json.loads((tmp_path / "expected.json").read_text())
        assert client.get("late") == b"only in the log"
        assert len(client.members()) == 4
        distkv.restore(tmp_path / "store.backup", tmp_path / "restored")
        with distkv.open(tmp_path / "restored") as restored:
            assert pairs(restored, name) == pairs(client, name)
            for store in (client, restored):
                mail = store.queue("mail")
                assert str(mail.put_once("again", key="k")) == saved["once"]
                assert mail.stats().ready == 3
                assert [job.error for job in mail.dead()] == ["no such mailbox"]
                assert store.ttl("plain/ttl/1").remaining > 1e8

        with celery_app(client.status().address) as app:
            assert app.backend.get_result("done") == 42
            assert take_task(app) == ("waiting", [2, 3])


def test_level_18_keeps_jobs_quota_cache_celery_values_backup_archive_and_dump(tmp_path: Path) -> None:
    def assert_jobs(store: distkv.Client) -> None:
        assert store.queue("mail").stats().ready == 2
        assert [job.error for job in store.queue("mail").dead()] == ["no such mailbox"]

    if not settings.configured:
        settings.configure()
    name, secret = "level-18", tmp_path / "secret"
    with opened(name, tmp_path) as client:
        address, stored = client.status().address, pairs(client, name)
        flags = (f"--endpoints={address}", f"--secret-file={secret}", "--timeout=60")
        assert client.get("late") == b"only in the log"
        assert client.ttl("plain/ttl/1").remaining > 5e8
        assert_jobs(client)
        quotas = json.loads(run(NEW_BINARY, "quota", "list", "--json", *flags))
        assert [quota["prefix"] for quota in quotas["sizes"]] == ["django//"]
        assert Cache(client, {}).get_many(["page", "hits"]) == {"page": {"a": [1]}, "hits": 42}
        with celery_app(f"{address}?secret_file={secret}") as app:
            assert app.backend.get_result("done") == 42
            assert take_task(app) == ("low", [2, 3])

        for origin in ("store.backup", "copy"):
            distkv.restore(tmp_path / origin, tmp_path / f"from-{origin}")
            with distkv.open(tmp_path / f"from-{origin}", secret_file=secret) as restored:
                assert pairs(restored, name) == stored
                assert_jobs(restored)

        assert client.delete_prefix("plain/") == len(stored)
        run(NEW_BINARY, "load", tmp_path / "store.dump", "--yes", *flags)
        assert pairs(client, name) == stored


def test_an_archive_of_version_1_recovers_with_its_increments(tmp_path: Path) -> None:
    unpack("archive-1", tmp_path)
    with distkv.open(tmp_path / "data", ephemeral=True, cluster_name="shop", archive=tmp_path / "archive") as client:
        stored = sorted((key, value, client.get_entry(key).revision) for key, value in client.scan(prefix="plain/"))
        digest = hashlib.sha256(repr(stored).encode()).hexdigest()
        assert (len(stored), digest) == (299, "f891b96af6594c8f0f8643265638289192e852be1eecaf96fd7a6de6ab85a3f8")
        assert take_jobs(client.queue("mail")) == [(b"first", 1), (b"second", 1), (b"third", 1)]
        assert keys_with_ttl(client) == {b"session"}
        assert client.get("user/1/name") == b"Ada"
