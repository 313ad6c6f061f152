"""A release's thin clients stay connected and lose no write while nodes are upgraded and partitions split."""

import json
from pathlib import Path

from builds import NEW_BINARY, Release
from native import compile_native, loaded_libraries, loader_environment
from nodes import Cluster
from processes import TIMEOUT, spawn, wait_until

WRITERS = 3
WRITES_PER_STEP = 30


def test_old_clients_lose_nothing(release: Release, tmp_path: Path) -> None:
    program = compile_native(release, [Path(__file__).with_name("writer.cpp")])
    environment = loader_environment(release.library, tmp_path)
    logs = [tmp_path / f"writer{index}" for index in range(WRITERS)]
    with Cluster(tmp_path) as cluster:
        cluster.bootstrap(release.binary)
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
            wait_until(lambda: all(count(log) >= targets[log] for log in logs), "acknowledged writes")

        wait_for_writes()
        for node in cluster.nodes:
            node.stop()
            # While the second node is down, every quorum has one node of each version.
            wait_for_writes()
            node.start(NEW_BINARY)
            node.wait_ready()
            wait_until(node.is_settled, "the upgraded node to catch up")
            wait_for_writes()
        cluster.cli(NEW_BINARY, "upgrade", "finalize")
        for _ in range(2):
            partitions = json.loads(cluster.cli(NEW_BINARY, "partitions", "--json"))["partitions"]
            cluster.cli(NEW_BINARY, "split", *(str(row["partition"]) for row in partitions[:3]))
            wait_for_writes()
        for writer in writers:
            writer.communicate(timeout=TIMEOUT)
            assert writer.returncode == 0
        assert loaded_libraries(tmp_path) == {release.library}

        acknowledged = (line.split() for log in logs for line in log.read_text().splitlines())
        expected = {key: (key, int(revision)) for key, revision in acknowledged}
        for binary in (release.binary, NEW_BINARY):
            rows = map(json.loads, cluster.cli(binary, "scan", "--json").splitlines())
            assert {row["key"]: (row["value"], row["revision"]) for row in rows} == expected

        # The first release's batches and scans name only the partitions that the cluster was created with.
        loaded = "".join(f"loaded/{index:04}\t{index}\n" for index in range(500))
        (tmp_path / "input.tsv").write_text(loaded)
        cluster.cli(release.binary, "load", str(tmp_path / "input.tsv"), "--format=tsv")
        assert cluster.cli(release.binary, "dump", "--prefix=loaded/", "--format=tsv") == loaded
