"""A secret that is mounted as Kubernetes does it, and its replacement as docs/reference/security.md describes it."""

import json

import pytest
from conftest import BINARY
from nodes import Cluster, free_address
from processes import run, run_unchecked, spawn, wait_until


class Mount:
    """A Secret volume with one key. Each version is a hidden directory, and a link selects the current one."""

    def __init__(self, path, text):
        self.path, self.versions = path, 0
        path.mkdir()
        self.update(text)
        (path / "shop").symlink_to("..data/shop")

    def update(self, text):
        self.versions += 1
        version = self.path / f"..{self.versions}"
        version.mkdir()
        (version / "shop").write_text(text)
        (self.path / "..next").symlink_to(version.name)
        (self.path / "..next").replace(self.path / "..data")


@pytest.mark.usefixtures("site")
def test_health_passes_only_once_each_step_has_reached_every_node(tmp_path):
    old = run(BINARY, "secret", "new")
    new = run(BINARY, "secret", "new")
    with Cluster(tmp_path / "cluster") as cluster:
        mounts = [Mount(node.directory.with_suffix(".secret"), old) for node in cluster.nodes]
        for node, mount in zip(cluster.nodes, mounts, strict=True):
            node.start(BINARY, f"--secret-file={mount.path}", f"--join={cluster.endpoints}", "--bootstrap-expect=3")
        for node in cluster.nodes:
            node.wait_ready()
        health = (BINARY, "health", f"--endpoints={cluster.endpoints}", "--timeout=60")
        run(*health, "--wait=100", f"--secret-file={mounts[0].path}")

        def behind(step):
            """The nodes that the command names for their secrets."""
            result = run_unchecked(*health, "--json", "--secret-file", "-", stdin=step)
            assert not any(secret.strip() in result.stdout + result.stderr for secret in (old, new))
            problems = [it for it in json.loads(result.stdout)["problems"] if "list of secrets" in it]
            assert result.returncode == 1 or not problems
            return [node for node in cluster.nodes if any(f" {node.address} " in it for it in problems)]

        for step in old + new, new + old, new:
            for index, mount in enumerate(mounts):
                expected = cluster.nodes[index:]
                wait_until(lambda step=step, expected=expected: behind(step) == expected, "the nodes to be named")
                mount.update(step)
            assert run(*health, "--wait=100", "--secret-file", "-", stdin=step) == "healthy\n"
        assert "Unauthenticated" in run_unchecked(*health, "--secret-file", "-", stdin=old).stderr


@pytest.mark.parametrize("credentials", ["DISTKV_TLS_DIR", "DISTKV_SECRET_FILE"])
def test_a_node_and_its_commands_share_one_environment(site, tmp_path, credentials):
    address = free_address()
    paths = {
        "DISTKV_TLS_DIR": site.issue("node", address.partition(":")[0], "tls"),
        "DISTKV_SECRET_FILE": Mount(tmp_path / "secret", run(BINARY, "secret", "new")).path,
    }
    variables = {"DISTKV_ENDPOINTS": address, "DISTKV_LISTEN": address, credentials: paths[credentials]}
    log = tmp_path / "log"
    with log.open("w") as output, spawn(BINARY, "serve", "--in-memory", env=variables, stdout=output, stderr=output):
        wait_until(lambda: "ready node=" in log.read_text(), "the node")
        result = run_unchecked(BINARY, "health", "--wait=100", env=variables)
    assert result.stdout == "healthy\n", result.stderr
    assert "has no effect" not in result.stderr + log.read_text()
