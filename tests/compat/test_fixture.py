"""Committed data directories open with every key, value and revision. Needs no build of a release."""

import hashlib
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY
from nodes import Cluster
from processes import run

# Each archive holds n0, n1 and n2 of a cluster that was ended by SIGKILL, so some writes are only in the WAL.
# The digest is the SHA-256 of the `repr` of the sorted list of (key, value, revision).
FIXTURES = {"format-1.tar.xz": (2802, "ac374ca0c6aec2d0977b2d41658815aefc0b7a80400ac953760a2447d965a66f")}


@pytest.mark.parametrize("archive", FIXTURES)
def test_fixture_opens_with_all_data(archive: str, tmp_path: Path) -> None:
    run("tar", "-xf", Path(__file__).parent / "fixtures" / archive, "-C", tmp_path)
    with Cluster(tmp_path) as cluster:
        for node in cluster.nodes:
            run(NEW_BINARY, "verify", node.directory)
        cluster.reopen(NEW_BINARY)
        with distkv.connect(cluster.endpoints, timeout=60) as client:
            rows = []
            for key, value in client.scan():
                entry = client.get_entry(key)
                assert entry is not None, key
                assert entry.value == value, key
                rows.append((key, value, entry.revision))
            assert (len(rows), hashlib.sha256(repr(rows).encode()).hexdigest()) == FIXTURES[archive]

            key, _, revision = max(rows, key=lambda row: row[2])
            assert client.put(key, "updated", if_revision=revision) > revision
            assert client.get(key) == b"updated"
