"""The dump files and the cleanly closed node of every release are read completely."""

import json
import time
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY, unpack
from nodes import FULL_STOP_FORMAT, ROLLING_FORMAT, Cluster, Row, parse_rows
from processes import run

RELEASES = ["468ad0c", "e09bf78", "0ac056ba", "9a82615f", "076a40ae"]
TTL = 1e9


def unpack_rows(fixture: str, directory: Path) -> list[Row]:
    """Unpacks a fixture, and returns the rows that its release has read from it."""
    unpack(fixture, directory)
    rows = parse_rows((directory / "rows.jsonl").read_text())
    pairs = {key: value for key, value, _ in rows}
    assert (len(pairs), pairs[bytes(range(256))], len(pairs[b"large"])) == (203, b"binary key", 307_200)
    return rows


def assert_contents(cluster: Cluster, rows: list[Row], has_ttls: bool, downtime: float = 0) -> None:
    expected = {key: value for key, value, _ in rows}
    with distkv.connect(cluster.endpoints, timeout=60) as client:
        assert dict(client.scan()) == expected
        # Unlike a scan, a lookup depends on the mapping from keys to partitions.
        assert client.get_many(expected) == expected
        ttls = {key: seconds for key in expected if (seconds := client.ttl(key).remaining) is not None}
    assert set(ttls) == ({b"large", b"key/7"} if has_ttls else set())
    assert all(TTL - downtime - 3600 <= seconds <= TTL for seconds in ttls.values()), ttls


@pytest.mark.parametrize("fixture", [*(f"node-{release}" for release in RELEASES), "single-file"])
def test_closed_node_opens(fixture: str, tmp_path: Path) -> None:
    rows = unpack_rows(fixture, tmp_path)
    with Cluster(tmp_path, 1) as cluster:
        (node,) = cluster.nodes
        # `verify` reads only a state in RocksDB.
        if fixture != "single-file":
            run(NEW_BINARY, "verify", node.directory)
        cluster.reopen(NEW_BINARY)
        node.wait_upgraded(ROLLING_FORMAT if fixture == "node-076a40ae" else FULL_STOP_FORMAT)
        # The time since the recording counts towards a TTL on the machine that made it, until that reboots.
        downtime = max(0, time.time() - (tmp_path / "rows.jsonl").stat().st_mtime)
        assert_contents(cluster, rows, has_ttls=fixture not in {"node-468ad0c", "single-file"}, downtime=downtime)
        tuning = json.loads((tmp_path / "tuning.json").read_text())
        assert tuning.items() <= json.loads(cluster.cli(NEW_BINARY, "tune", "--json")).items()

        # The new version also reads what it has added to the directory.
        revision = int(cluster.cli(NEW_BINARY, "put", "added", "value"))
        node.stop()
        cluster.reopen(NEW_BINARY)
        assert node.rows() == sorted([*rows, (b"added", b"value", revision)])


@pytest.mark.parametrize("file_format", ["json", "tsv"])
@pytest.mark.parametrize("release", RELEASES)
def test_dump_file_loads(release: str, file_format: str, tmp_path: Path) -> None:
    rows = unpack_rows(f"node-{release}", tmp_path)
    with Cluster(tmp_path / "new", 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        cluster.cli(NEW_BINARY, "load", tmp_path / f"dump.{file_format}", "--format", file_format)
        assert_contents(cluster, rows, has_ttls=release != "468ad0c")
