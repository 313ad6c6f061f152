"""File systems that lack hard links, and corruption that only the next start would meet."""

import os
from contextlib import suppress

import pytest
from processes import require, run, wait_until

NO_LINKS = """
#include <errno.h>
int link(const char *from, const char *to) { errno = ERROR; return -1; }
int linkat(int from_dir, const char *from, int to_dir, const char *to, int flags) { return link(from, to); }
"""


@pytest.mark.parametrize("error", ["EOPNOTSUPP", "EPERM"])
def test_a_node_without_hard_links_receives_snapshots_and_splits(site, error):
    require("cc")
    library = site.directory / "no_links.so"
    run("cc", "-xc", "-shared", "-fPIC", f"-DERROR={error}", "-o", library, "-", stdin=NO_LINKS)
    environment = {"LD_PRELOAD": str(library)}
    run(site.start(1).nodes[0].binary, "certs", "ca", site.directory / "other", env=environment)
    assert sorted(path.name for path in (site.directory / "other").iterdir()) == ["ca.crt", "ca.key"]

    db, pairs = site.connect(), {f"key{n}".encode(): os.urandom(100) for n in range(200)}
    db.put_many(pairs)
    # The children of a split begin with a state, which only a snapshot can transfer.
    site.cli("split", "0")
    wait_until(lambda: site.metric(site.nodes[0], "partitions") == 5, "the first split")
    node = site.add_node(env=environment)
    wait_until(lambda: site.metric(node, "replicas") >= 5, "its replicas")
    site.cli("health", "--wait=120")
    assert site.metric(node, "snapshot_received_bytes_total") > 0
    site.cli("split", "1")
    wait_until(lambda: site.metric(node, "partitions") == 6, "the second split")
    site.cli("health", "--wait=120")
    assert dict(db.scan()) == pairs


def test_the_scrub_finds_corrupt_metadata_and_the_node_keeps_serving(site):
    node, marker = site.add_node("--scrub-interval=0.2"), os.urandom(120).hex()
    # Enough metadata that the role shares no block with a partition.
    for _ in range(40):
        site.cli("quota", "size", os.urandom(125).hex(), "1GiB")
    site.cli("role", "add", "app")
    site.cli("role", "grant", "app", "read", marker)
    site.cli("put", "a", "1")
    site.cli("compact", "--all")
    assert site.metric(node, "scrub_errors_total") == 0
    flipped = 0
    for path in node.directory.glob("state/*.sst"):
        # The compaction's inputs are deleted in the background.
        with suppress(FileNotFoundError), path.open("r+b") as table:
            data = table.read()
            # Compression leaves only parts of it as they are.
            at = max(data.find(marker[start : start + 12].encode()) for start in range(0, 200, 12))
            if at >= 0:
                table.seek(at)
                flipped += table.write(bytes([data[at] ^ 1]))
    assert flipped

    wait_until(lambda: site.metric(node, "scrub_errors_total") > 1, "two passes")
    assert site.logged("the scrub found corruption in the metadata")
    assert any("--rebuild" in warning for warning in site.json("health")["warnings"])
    assert site.cli("get", "a") == "1\n"
    site.cli("backup", site.directory / "last.dkv")
