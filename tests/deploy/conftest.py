"""Fixtures for the deployment tests. `make test-deploy` builds distkv and provides the tools."""

import os
import re
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from nodes import Node, free_address
from processes import run

ROOT = Path(__file__).resolve().parents[2]
BINARY = ROOT / "dist/bin/distkv"


class HttpEndpoint:
    """A free loopback address for an HTTP server, and a client for it."""

    def __init__(self):
        self.address = free_address()

    def get(self, path):
        """Returns the status and the body. The status is None while nothing listens."""
        with closing(HTTPConnection(self.address, timeout=60)) as connection:
            try:
                connection.request("GET", path)
            except ConnectionRefusedError:
                return None, ""
            response = connection.getresponse()
            return response.status, response.read().decode()

    def status(self, path):
        return self.get(path)[0]


class MonitoredNode(Node):
    """A node with an HTTP listener and a directory for its TLS files."""

    def __init__(self, directory, cleanup):
        super().__init__(directory, cleanup)
        self.binary = BINARY
        self.host = self.address.split(":")[0]
        self.tls = directory.with_suffix(".tls")
        self.http = HttpEndpoint()

    def launch(self, *flags, tls=True):
        tls_flags = [f"--tls-dir={self.tls}"] if tls else []
        self.start(BINARY, "--partitions=4", f"--http-listen={self.http.address}", *tls_flags, *flags)

    def metric(self, name):
        _, text = self.http.get("/metrics")
        match = re.search(rf"^distkv_{name} (\S+)$", text, re.MULTILINE)
        assert match, text
        return float(match[1])


class TlsCluster:
    """Three nodes that have yet to start, with certificates for them and for root."""

    def __init__(self, directory, cleanup):
        self.nodes = [MonitoredNode(directory / f"n{index}", cleanup) for index in range(3)]
        self.endpoints = ",".join(node.address for node in self.nodes)
        self.root = directory / "root"
        self.ca = self.issue_certificates(directory)

    def issue_certificates(self, directory):
        """Creates a new CA and all certificates under `directory`. Returns the CA's directory."""
        directory.mkdir(exist_ok=True)
        ca = directory / "ca"
        run(BINARY, "certs", "ca", ca)
        run(BINARY, "certs", "client", "root", "--ca", ca, "--out", directory / self.root.name)
        for node in self.nodes:
            run(BINARY, "certs", "node", node.host, "--ca", ca, "--out", directory / node.tls.name)
        return ca

    def start(self, *flags, tls=True):
        for node in self.nodes:
            node.launch(f"--join={self.endpoints}", "--bootstrap-expect=3", *flags, tls=tls)
        self.wait_healthy(tls)

    def wait_healthy(self, tls=True):
        for node in self.nodes:
            node.wait_ready()
        self.cli("health", "--wait=60", tls=tls)

    def cli(self, *arguments, tls=True):
        tls_flags = [f"--tls-dir={self.root}"] if tls else []
        return run(BINARY, *arguments, f"--endpoints={self.endpoints}", "--timeout=60", *tls_flags)


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    """Keeps the developer's own settings and proxies away from the programs under test."""
    for name in list(os.environ):
        if name.startswith("DISTKV_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.fixture
def examples():
    return ROOT / "examples/deploy"


@pytest.fixture
def http_endpoint():
    return HttpEndpoint()


@pytest.fixture
def node(tmp_path):
    with ExitStack() as cleanup:
        yield MonitoredNode(tmp_path / "node", cleanup)


@pytest.fixture
def cluster(tmp_path):
    with ExitStack() as cleanup:
        yield TlsCluster(tmp_path, cleanup)
