"""A cluster below feature level 18 is upgraded after all its nodes have stopped, and never runs both versions."""

import hashlib
import json
import signal
from collections.abc import Iterator
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, released
from nodes import FULL_STOP_FORMAT, Cluster, Node, free_address
from processes import run_unchecked, wait_until

pytestmark = pytest.mark.release

OLD_LEVEL = 13
PAIRS = {b"key/%d" % index: b"value %d" % index for index in range(50)}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three running nodes of the release, whose upgrade to it was not finalized."""
    with Cluster(tmp_path) as cluster:
        cluster.bootstrap(released("program"), f"--feature-level={OLD_LEVEL}")
        with distkv.connect(cluster.endpoints, timeout=60) as client:
            client.put_many(PAIRS)
        yield cluster


def files(directory: Path) -> dict[Path, str]:
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in directory.rglob("*") if path.is_file()}


def members(cluster: Cluster) -> list[tuple[str, str]]:
    return [(row["id"], row["address"]) for row in json.loads(cluster.cli(released("program"), "members", "--json"))]


def assert_gives_the_upgrade_path(error: str) -> None:
    assert "Unsupported" in error
    assert "stop all nodes" in error
    assert "upgrade finalize" in error


@pytest.mark.parametrize(
    ("signum", "moved"),
    [(signal.SIGTERM, False), (signal.SIGKILL, False), (signal.SIGTERM, True)],
    ids=["closed", "killed", "peers-known-only-from-join"],
)
def test_a_node_does_not_start_beside_old_peers(cluster: Cluster, signum: signal.Signals, moved: bool) -> None:
    *peers, node = cluster.nodes
    node.stop(signum)
    flags = []
    if moved:
        for peer in peers:
            peer.stop()
            peer.address = free_address()
        flags = [f"--join={','.join(peer.address for peer in peers)}"]
        for peer in peers:
            peer.start(released("program"), *flags)
        for peer in peers:
            peer.wait_ready()
    before = files(node.directory)

    node.start(NEW_BINARY, *flags)
    assert_gives_the_upgrade_path(node.wait_failed())
    assert files(node.directory) == before

    node.start(released("program"), *flags)
    node.wait_ready()
    cluster.wait_settled()


def test_a_node_does_not_start_while_most_members_are_silent(cluster: Cluster) -> None:
    *peers, node = cluster.nodes
    node.stop()
    before = files(node.directory)
    for peer in peers:
        peer.process.send_signal(signal.SIGSTOP)
    node.start(NEW_BINARY, "--start-timeout=3")
    assert "too many members do not answer" in node.wait_failed()
    assert files(node.directory) == before


def test_a_new_node_does_not_join(cluster: Cluster, tmp_path: Path) -> None:
    before = members(cluster)
    node = Node(tmp_path / "joiner", cluster)
    node.start(NEW_BINARY, f"--join={cluster.endpoints}")
    assert_gives_the_upgrade_path(node.wait_failed())
    assert members(cluster) == before


def test_a_quorum_raises_the_level_and_the_others_follow(cluster: Cluster, tmp_path: Path) -> None:
    for node in cluster.nodes:
        node.stop()
    *quorum, late = cluster.nodes
    for node in quorum:
        node.start(NEW_BINARY)
    for node in quorum:
        node.wait_ready()
    for node in quorum:
        node.wait_upgraded(FULL_STOP_FORMAT)
    written = b"written after the upgrade"
    cluster.cli(NEW_BINARY, "put", "after", written.decode())

    # The release still opens the remaining directory, but gets no link, and so neither a quorum nor an entry.
    late.start(released("program"))

    def health_names_it() -> bool:
        health = run_unchecked(NEW_BINARY, "health", "--endpoints", quorum[0].address)
        return f"{late.address} runs a version that is too old" in health.stdout

    wait_until(health_names_it, "the refusal to show in the health report")
    late.stop(signal.SIGKILL)
    assert late.format == OLD_LEVEL + 1
    assert not any(written in segment.read_bytes() for segment in late.directory.glob("log/*.log"))

    late.start(NEW_BINARY)
    late.wait_ready()
    late.wait_upgraded(FULL_STOP_FORMAT)
    wait_until(late.is_settled, "the late member to catch up")
    assert {key: value for key, value, _ in late.rows()} == PAIRS | {b"after": written}

    joiner = Node(tmp_path / "joiner", cluster)
    joiner.start(NEW_BINARY, f"--join={cluster.endpoints}")
    joiner.wait_ready()
    joiner.wait_upgraded(FULL_STOP_FORMAT)

    for node in (late, joiner):
        node.stop()
        node.start(released("program"))
        assert "unsupported format" in node.wait_failed()
