"""Data directories and dump files written by a release's binary are read completely by the new one."""

import base64
import json
import random
import signal
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, Release, since
from nodes import Cluster
from processes import run


def write_data(cluster: Cluster, binary: Path, generation: int, expected: dict[bytes, bytes]) -> None:
    """Makes batched, conditional and deleting writes, some over the previous generation, and updates `expected`."""
    generator = random.Random(generation)
    pairs = {b"key/%d" % (generation * 400 + index): generator.randbytes(index) for index in range(500)}
    pairs |= {bytes(range(256)): b"binary key", b"large": generator.randbytes(300_000), "ü\t\n\\".encode(): b"\t\n\\"}
    lines = (
        json.dumps({"key_base64": base64.b64encode(key).decode(), "value_base64": base64.b64encode(value).decode()})
        for key, value in pairs.items()
    )
    cluster.cli(binary, "load", "-", "--batch=100", stdin="\n".join(lines) + "\n")
    expected.update(pairs)
    cluster.cli(binary, "put", f"single/{generation}", "value", "--if-absent")
    expected[b"single/%d" % generation] = b"value"
    cluster.cli(binary, "delete", f"key/{generation + 1}")
    del expected[b"key/%d" % (generation + 1)]


def revisions(cluster: Cluster, binary: Path) -> list[int]:
    return [json.loads(line)["revision"] for line in cluster.cli(binary, "scan", "--json").strip().split("\n")]


def assert_contents(cluster: Cluster, expected: dict[bytes, bytes]) -> None:
    with distkv.connect(cluster.endpoints, timeout=60) as client:
        assert dict(client.scan()) == expected
        # Unlike a scan, a lookup depends on the mapping from keys to partitions.
        assert client.get_many(expected) == expected


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGKILL], ids=["closed", "killed"])
def test_data_directory_opens(release: Release, signum: signal.Signals, size: int, tmp_path: Path) -> None:
    expected: dict[bytes, bytes] = {}
    with Cluster(tmp_path, size) as cluster:
        cluster.bootstrap(release.binary)
        write_data(cluster, release.binary, 0, expected)
        # A clean restart flushes the first generation, so a killed node has data in both RocksDB and the WAL.
        for node in cluster.nodes:
            node.stop()
        cluster.reopen(release.binary)
        write_data(cluster, release.binary, 1, expected)
        tuning = json.loads(cluster.cli(release.binary, "tune", "--moves-per-node=7", "--json"))
        old_revisions = revisions(cluster, release.binary)
        for node in cluster.nodes:
            node.stop(signum)
        for node in cluster.nodes:
            run(NEW_BINARY, "verify", node.directory)

        cluster.reopen(NEW_BINARY)
        assert_contents(cluster, expected)
        assert revisions(cluster, NEW_BINARY) == old_revisions
        assert tuning.items() <= json.loads(cluster.cli(NEW_BINARY, "tune", "--json")).items()
        write_data(cluster, NEW_BINARY, 2, expected)
        assert_contents(cluster, expected)


@pytest.mark.parametrize("file_format", ["json", "tsv"])
def test_dump_file_loads(release: Release, file_format: str, tmp_path: Path) -> None:
    expected: dict[bytes, bytes] = {}
    with Cluster(tmp_path / "old", 1) as cluster:
        cluster.bootstrap(release.binary)
        write_data(cluster, release.binary, 0, expected)
        if has_ttls := release.commit in since("e09bf78"):
            cluster.cli(release.binary, "ttl", "large", "--set=3600")
        cluster.cli(release.binary, "dump", tmp_path / "dump", "--format", file_format)
    with Cluster(tmp_path / "new", 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        cluster.cli(NEW_BINARY, "load", tmp_path / "dump", "--format", file_format)
        assert_contents(cluster, expected)
        if has_ttls:
            with distkv.connect(cluster.endpoints, timeout=60) as client:
                assert client.ttl("large").remaining == pytest.approx(3600, abs=600)
