"""Committed data directories open with every key, value and revision. Needs no build of a release."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import distkv
import pytest
from builds import NEW_BINARY
from nodes import Cluster
from processes import run

# Each archive holds n0, n1 and n2 of a cluster that was ended by SIGKILL, so some writes are only in the WAL.
# The digest is the SHA-256 of the `repr` of the sorted list of (key, value, revision).
FIXTURES = {
    "format-1.tar.xz": (2802, "ac374ca0c6aec2d0977b2d41658815aefc0b7a80400ac953760a2447d965a66f"),
    "level-6.tar.xz": (1591, "4f0844afdd4286a3e8ab42d021e96665a407b335469fd1726e929985b7cc9109"),
}


@contextmanager
def opened(archive: str, directory: Path) -> Iterator[distkv.Client]:
    run("tar", "-xf", Path(__file__).parent / "fixtures" / archive, "-C", directory)
    with Cluster(directory) as cluster:
        for node in cluster.nodes:
            run(NEW_BINARY, "verify", node.directory)
        cluster.reopen(NEW_BINARY)
        with distkv.connect(cluster.endpoints, timeout=60) as client:
            yield client


def keys_with_ttl(client: distkv.Client) -> set[bytes]:
    remaining = {key: seconds for key, _ in client.scan() if (seconds := client.ttl(key).remaining) is not None}
    # The fixture's TTLs are decades long.
    assert min(remaining.values()) > 1e8
    return set(remaining)


@pytest.mark.parametrize("archive", FIXTURES)
def test_fixture_opens_with_all_data(archive: str, tmp_path: Path) -> None:
    with opened(archive, tmp_path) as client:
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
