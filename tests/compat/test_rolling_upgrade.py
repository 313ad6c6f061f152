"""A cluster of the release is upgraded and rolled back node by node, and clients of both versions lose no write."""

import json
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, released
from native import compile_native, loaded_libraries, loader_environment
from nodes import ROLLING_FORMAT, Cluster, parse_rows
from processes import TIMEOUT, spawn, wait_until

pytestmark = pytest.mark.release

WRITERS = 3
WRITES_PER_STEP = 30


def test_an_upgrade_and_its_rollback_lose_nothing(tmp_path: Path) -> None:
    old_binary, old_library = released("program"), released("library")
    headers = released("source") / "include"
    program = compile_native(Path(__file__).with_name("writer.cpp"), headers, old_library, tmp_path)
    environment = loader_environment(old_library, tmp_path)
    logs = [tmp_path / f"writer{index}" for index in range(WRITERS)]
    with Cluster(tmp_path) as cluster:
        cluster.bootstrap(old_binary)
        new_client = cluster.enter_context(distkv.connect(cluster.endpoints, timeout=60))
        expected = []
        writers = []
        for log in logs:
            with log.open("w") as file:
                process = spawn(program, cluster.endpoints, f"{log.name}/", stdout=file, env=environment)
                writers.append(cluster.enter_context(process))

        def count(log: Path) -> int:
            assert all(writer.poll() is None for writer in writers), "a writer failed: see stderr"
            return log.read_text().count("\n")

        def wait_for_writes() -> None:
            targets = {log: count(log) + WRITES_PER_STEP for log in logs}
            key = b"new/%d" % len(expected)
            expected.append((key, key, new_client.put(key, key, if_absent=True)))
            assert new_client.get(key) == key
            wait_until(lambda: all(count(log) >= targets[log] for log in logs), "acknowledged writes")

        def roll(binary: Path) -> None:
            for node in cluster.nodes:
                node.stop()
                # While the second node is down, every quorum has one node of each version.
                wait_for_writes()
                node.start(binary)
                node.wait_ready()
                wait_until(node.is_settled, "the restarted node to catch up")
                wait_for_writes()
            assert [node.format for node in cluster.nodes] == [ROLLING_FORMAT] * 3

        wait_for_writes()
        roll(NEW_BINARY)
        partitions = json.loads(cluster.cli(NEW_BINARY, "partitions", "--json"))["partitions"]
        cluster.cli(old_binary, "split", *(str(row["partition"]) for row in partitions[:3]))
        wait_for_writes()
        roll(old_binary)
        for writer in writers:
            writer.communicate(timeout=TIMEOUT)
            assert writer.returncode == 0
        assert loaded_libraries(tmp_path) == {old_library}

        acknowledged = (line.split() for log in logs for line in log.read_bytes().splitlines())
        expected += [(key, key, int(revision)) for key, revision in acknowledged]
        for binary in (old_binary, NEW_BINARY):
            assert parse_rows(cluster.cli(binary, "scan", "--json")) == sorted(expected)


@pytest.mark.parametrize("founder", ["old", "new"])
def test_a_node_joins_a_cluster_of_the_other_version(founder: str, tmp_path: Path) -> None:
    binaries = [released("program"), NEW_BINARY]
    if founder == "new":
        binaries.reverse()
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.nodes
        first.start(binaries[0], "--partitions=2", "--feature-level=18")
        first.wait_ready()
        revision = int(first.cli("put", "key", "value"))
        second.start(binaries[1], f"--join={first.address}")
        second.wait_ready()
        cluster.wait_settled()
        for node in cluster.nodes:
            node.wait_upgraded(ROLLING_FORMAT)
            assert node.rows() == [(b"key", b"value", revision)]
