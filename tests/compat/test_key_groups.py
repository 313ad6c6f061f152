"""Released clients use grouped keys correctly. Those that do not know key groups may fail explicitly instead."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, Release, since
from native import compile_native, loaded_libraries, loader_environment
from nodes import Cluster
from processes import run, run_unchecked, spawn, wait_until

COLOCATE = ("colocate", "user/", "--segments=1")
ENQUEUE = ("queue", "put", "mail", "value")

# The only release that has watches and backups, but no key groups.
second_release = pytest.mark.parametrize("release", ["e09bf78"], indirect=True)
releases_with_key_groups = pytest.mark.parametrize("release", since("0ac056ba"), indirect=True)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(tmp_path) as cluster:
        cluster.bootstrap(NEW_BINARY)
        yield cluster


def refusal(cluster: Cluster, binary: Path, kind: str, *arguments: object) -> str:
    """Runs a command that must fail with this kind of error, and returns the message."""
    result = run_unchecked(binary, *arguments, env={"DISTKV_ENDPOINTS": cluster.endpoints}, timeout=60)
    assert (result.returncode, result.stdout) == (1, ""), result
    assert f"error: {kind}: " in result.stderr, result
    return result.stderr


@contextmanager
def watching(cluster: Cluster, binary: Path, prefix: str, log: Path) -> Iterator[None]:
    """Keeps a watch open, and checks that it reports changes before and after the block."""
    command = (binary, "watch", f"--prefix={prefix}", "--mark-synced", "--endpoints", cluster.endpoints, "--timeout=60")
    with log.open("w") as file, spawn(*command, stdout=file) as process:

        def expect(text: str) -> None:
            wait_until(lambda: process.poll() is not None or text in log.read_text(), text)
            assert text in log.read_text()

        def change(key: str) -> None:
            cluster.cli(NEW_BINARY, "put", key, "value")
            cluster.cli(NEW_BINARY, "delete", key)
            expect(f"put\t{key}\tvalue\ndelete\t{key}\n")

        expect("synced")
        change(f"{prefix}1/before")
        yield
        change(f"{prefix}1/after")


@pytest.mark.parametrize("split", [False, True], ids=["unsplit", "split"])
def test_old_clients_use_grouped_keys(release: Release, cluster: Cluster, split: bool, tmp_path: Path) -> None:
    flags = ["-DTRANSACTIONS"] if release.commit in since("e09bf78") else []
    program = compile_native(release, [Path(__file__).with_name("grouped_keys.cpp")], *flags)
    cluster.cli(NEW_BINARY, *COLOCATE)
    if split:
        cluster.cli(NEW_BINARY, "split", 0, 1)
    expected = run(program, cluster.endpoints, env=loader_environment(release.library, tmp_path))
    assert loaded_libraries(tmp_path) == {release.library}
    assert cluster.cli(NEW_BINARY, "scan") == expected
    # A scan of a group reads one partition, so it would miss a key that was written to another.
    prefixes = [*sorted(f"user/{number}/" for number in range(12)), "zone/"]
    assert "".join(cluster.cli(NEW_BINARY, "scan", f"--prefix={prefix}") for prefix in prefixes) == expected


@second_release
def test_only_old_watches_of_grouped_keys_fail(release: Release, cluster: Cluster, tmp_path: Path) -> None:
    with watching(cluster, release.binary, "zone/", tmp_path / "earlier"):
        cluster.cli(NEW_BINARY, *COLOCATE)
    with watching(cluster, release.binary, "users/", tmp_path / "later"):
        for target in ("user/1/a", "--prefix=user/1/", "--prefix=user/", "--prefix=us", "--prefix="):
            assert "upgrade this client" in refusal(cluster, release.binary, "Unsupported", "watch", target)


@second_release
def test_an_old_watch_prevents_a_declaration(release: Release, cluster: Cluster, tmp_path: Path) -> None:
    with watching(cluster, release.binary, "user/", tmp_path / "events"):
        assert "older version watches" in refusal(cluster, NEW_BINARY, "InvalidArgument", *COLOCATE)
        assert cluster.cli(NEW_BINARY, "colocations") == ""
    command = (NEW_BINARY, *COLOCATE, "--endpoints", cluster.endpoints)
    wait_until(lambda: run_unchecked(*command).returncode == 0, "the declaration after the watch has ended")


@second_release
@pytest.mark.parametrize("declaration", [COLOCATE, ENQUEUE], ids=["key group", "queue"])
def test_an_old_backup_is_refused(
    release: Release, cluster: Cluster, declaration: tuple[str, ...], tmp_path: Path
) -> None:
    cluster.cli(release.binary, "backup", tmp_path / "before")
    cluster.cli(NEW_BINARY, *declaration)
    assert "upgrade the client" in refusal(cluster, release.binary, "InvalidArgument", "backup", tmp_path / "after")
    assert not (tmp_path / "after").exists()


@pytest.mark.parametrize("release", ["468ad0c", "e09bf78"], indirect=True)
def test_key_groups_and_queues_need_level_9(release: Release, tmp_path: Path) -> None:
    commands = [
        COLOCATE,
        ENQUEUE,
        ("queue", "run", "mail", "--", "true"),
        ("queue", "stats", "mail"),
        ("queue", "dead", "mail"),
    ]
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(release.binary)
        for command in commands:
            assert "upgrade" in refusal(cluster, NEW_BINARY, "Unsupported", *command)
        cluster.nodes[0].stop()
        cluster.reopen(NEW_BINARY)
        for command in commands:
            message = refusal(cluster, NEW_BINARY, "Unsupported", *command)
            assert "needs feature level 9" in message
            assert "distkv upgrade finalize" in message
        cluster.cli(NEW_BINARY, "upgrade", "finalize")
        for command in commands:
            run(NEW_BINARY, "--endpoints", cluster.endpoints, "--timeout=60", *command)


@releases_with_key_groups
def test_old_clients_watch_and_back_up_grouped_keys(release: Release, cluster: Cluster, tmp_path: Path) -> None:
    cluster.cli(NEW_BINARY, *COLOCATE)
    with watching(cluster, release.binary, "user/", tmp_path / "events"):
        cluster.cli(NEW_BINARY, *ENQUEUE)
    cluster.cli(NEW_BINARY, "put", "user/1/name", "Ada")
    cluster.cli(release.binary, "backup", tmp_path / "backup")
    distkv.restore(tmp_path / "backup", tmp_path / "restored")
    with distkv.open(tmp_path / "restored") as restored:
        assert [(rule.prefix, rule.segments) for rule in restored.colocations()] == [(b"user/", 1)]
        assert list(restored.scan(prefix="user/1/")) == [(b"user/1/name", b"Ada")]
        assert restored.queue("mail").stats().ready == 1


def run_worker(cluster: Cluster) -> None:
    """Asks for batches of jobs, which older nodes and lower feature levels answer with one job each."""
    stop = threading.Event()
    together = threading.Barrier(4, stop.set, timeout=60)
    with distkv.connect(cluster.endpoints, timeout=60) as client:
        client.queue("busy").put_many(["value"] * 4)
        client.work(dict.fromkeys(["busy", "idle"], lambda _: together.wait()), concurrency=4, stop=stop)
        assert [queue.name for queue in client.queues()] == [b"mail"]


@releases_with_key_groups
def test_versions_share_key_groups_and_queues_during_an_upgrade(release: Release, tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:

        def exchange() -> None:
            """Each client takes the job that the other has left, and leaves a new one."""
            for binary in (NEW_BINARY, release.binary):
                assert cluster.cli(binary, "scan", "--prefix=user/1/") == "user/1/name\tAda\n"
                connection = ("--endpoints", cluster.endpoints, "--timeout=60")
                assert run(binary, "queue", "run", "mail", "--wait=60", *connection, "--", "cat") == "value"
                cluster.cli(binary, *ENQUEUE)
            run_worker(cluster)

        cluster.bootstrap(release.binary)
        for command in (COLOCATE, ENQUEUE, ("put", "user/1/name", "Ada")):
            cluster.cli(release.binary, *command)
        exchange()
        cluster.nodes[0].stop()
        cluster.reopen(NEW_BINARY)
        exchange()
        cluster.cli(NEW_BINARY, "upgrade", "finalize")
        exchange()
