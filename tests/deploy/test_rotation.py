"""Enabling TLS and replacing certificates on a running cluster fails no call and loses no write."""

import shutil
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import distkv
import pytest
from processes import run, wait_until

WRITERS = 2
# The documented time within which a process uses changed TLS files.
RELOAD_SECONDS = 2


@contextmanager
def load(cluster, written, **settings):
    """Writes and reads through one client, and records acknowledged writes. Any failed call fails the test.

    Yields a function that waits for more writes.
    """
    stopped = threading.Event()

    def write():
        # The pause leaves CPU time for the nodes.
        while not stopped.wait(0.002):
            key, value = uuid.uuid4().bytes, uuid.uuid4().bytes
            # A write that was applied twice would conflict with itself.
            client.put(key, value, if_revision=0)
            written[key] = value
            assert client.get(key) == value

    def wait_for_writes():
        target = len(written) + 50
        wait_until(lambda: len(written) >= target or any(writer.done() for writer in writers), "more writes")
        for writer in writers:
            if writer.done():
                writer.result()

    with distkv.connect(cluster.endpoints, timeout=30, **settings) as client, ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(WRITERS)]
        try:
            wait_for_writes()
            yield wait_for_writes
            wait_for_writes()
        finally:
            stopped.set()
        for writer in writers:
            writer.result()


def assert_stored(cluster, written):
    with distkv.connect(cluster.endpoints, timeout=30, tls_dir=cluster.root) as client:
        assert dict(client.scan()) == written


def assert_refused(cluster, **settings):
    for node in cluster.nodes:
        with pytest.raises(distkv.UnauthenticatedError), distkv.connect(node.address, **settings) as client:
            client.get(b"key")


def replace(path, contents):
    staged = path.with_suffix(".new")
    staged.write_bytes(contents)
    staged.replace(path)


def test_move_to_tls(cluster):
    cluster.start(tls=False)
    written = {}
    with load(cluster, written) as wait_for_writes:
        for node in cluster.nodes:
            node.stop()
            node.launch("--allow-plaintext")
            cluster.wait_healthy(tls=False)
            wait_for_writes()
        assert any(node.metric("plaintext_connections") for node in cluster.nodes)

    with load(cluster, written, tls_dir=cluster.root) as wait_for_writes:
        wait_until(
            lambda: not any(node.metric("plaintext_connections") for node in cluster.nodes),
            "all connections to use TLS",
        )
        for node in cluster.nodes:
            node.stop()
            node.launch()
            cluster.wait_healthy()
            wait_for_writes()

    assert_stored(cluster, written)
    assert_refused(cluster)


def test_ca_rotation_without_restarts(cluster, tmp_path):
    cluster.start()
    old_root = shutil.copytree(cluster.root, tmp_path / "old-root")
    new = tmp_path / "new"
    old_ca = (cluster.ca / "ca.crt").read_bytes()
    new_ca = (cluster.issue_certificates(new) / "ca.crt").read_bytes()

    def trust_both(directory):
        replace(directory / "ca.crt", old_ca + new_ca)

    def replace_identity(directory):
        for name in "tls.crt", "tls.key":
            replace(directory / name, (new / directory.name / name).read_bytes())

    def trust_only_new(directory):
        replace(directory / "ca.crt", new_ca)

    def apply_to_node(step, node):
        logged = len(node.log.read_text())
        step(node.tls)
        wait_until(lambda: "reloaded the TLS files" in node.log.read_text()[logged:], f"a reload in {node.log}")

    written = {}
    with load(cluster, written, tls_dir=cluster.root) as wait_for_writes:
        for step in trust_both, replace_identity, trust_only_new:
            step(cluster.root)
            client_reloaded = time.monotonic() + RELOAD_SECONDS
            for node in cluster.nodes:
                apply_to_node(step, node)
                wait_for_writes()
            # A client has no metric for its reloads.
            while time.monotonic() < client_reloaded:
                wait_for_writes()
            cluster.wait_healthy()

    assert_stored(cluster, written)
    # This client trusts the nodes, so the refusal is theirs.
    trust_both(old_root)
    assert_refused(cluster, tls_dir=old_root)


@pytest.mark.parametrize("fault", ["truncated certificate", "mismatched key", "unrelated CA", "missing key"])
def test_a_bad_replacement_leaves_the_old_files_in_use(cluster, tmp_path, fault):
    node = cluster.nodes[0]
    node.launch()
    node.wait_ready()
    original = shutil.copytree(node.tls, tmp_path / "original")
    match fault:
        case "truncated certificate":
            replace(node.tls / "tls.crt", (original / "tls.crt").read_bytes()[:200])
        case "mismatched key":
            replace(node.tls / "tls.key", (cluster.root / "tls.key").read_bytes())
        case "unrelated CA":
            replace(node.tls / "ca.crt", (cluster.issue_certificates(tmp_path / "other") / "ca.crt").read_bytes())
        case "missing key":
            (node.tls / "tls.key").unlink()

    wait_until(lambda: "TLS files were rejected" in node.log.read_text(), f"a warning in {node.log}")
    assert node.metric("tls_reload_failed") == 1
    run(node.binary, "put", "key", "value", "--endpoints", node.address, "--tls-dir", cluster.root, "--timeout=60")

    shutil.copytree(original, node.tls, dirs_exist_ok=True)
    wait_until(lambda: node.metric("tls_reload_failed") == 0, "the restored files to be accepted")
