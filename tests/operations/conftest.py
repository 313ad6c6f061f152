"""Clusters of real processes with TLS, and an operator who follows the runbook."""

import json
import os
import re
import shlex
import shutil
from contextlib import ExitStack
from http.client import HTTPConnection
from pathlib import Path

import distkv
import pytest
from nodes import Node, free_address
from processes import run, run_unchecked

ROOT = Path(__file__).resolve().parents[2]
BINARY = Path(os.environ.get("DISTKV_BIN", ROOT / "dist/bin/distkv"))


class Site(ExitStack):
    """A CA, nodes with HTTP listeners, and the commands of root."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.nodes = directory, []
        self.ca = directory / "ca"
        run(BINARY, "certs", "ca", self.ca)
        self.root = self.issue("client", "root", "root")

    def issue(self, kind, name, out):
        run(BINARY, "certs", kind, name, "--ca", self.ca, "--out", self.directory / out)
        return self.directory / out

    def add_node(self, *flags, host=None, env=None, partitions=4):
        node = Node(self.directory / f"n{len(self.nodes)}", self)
        node.tls = self.issue("node", host or node.address.partition(":")[0], f"{node.directory.name}.tls")
        node.http = free_address()
        join = f"--join={self.nodes[0].address}" if self.nodes else f"--partitions={partitions}"
        node.flags = (f"--tls-dir={node.tls}", f"--http-listen={node.http}", "--log-format=json", join, *flags)
        with pytest.MonkeyPatch.context() as patch:
            for name, value in (env or {}).items():
                patch.setenv(name, value)
            node.start(BINARY, *node.flags)
        node.wait_ready()
        self.nodes.append(node)
        return node

    def start(self, count):
        for _ in range(count):
            self.add_node()
        self.cli("health", "--wait=120")
        return self

    @property
    def endpoints(self):
        return ",".join(node.address for node in self.nodes)

    def attempt(self, *arguments, tls=None):
        flags = (f"--endpoints={self.endpoints}", "--timeout=60", f"--tls-dir={tls or self.root}")
        return run_unchecked(BINARY, *flags, *arguments)

    def cli(self, *arguments, tls=None):
        result = self.attempt(*arguments, tls=tls)
        assert result.returncode == 0, (arguments, result.stderr)
        return result.stdout

    def json(self, *arguments):
        return json.loads(self.cli(*arguments, "--json"))

    def add_user(self, name):
        """Returns the TLS directory of a new user who may read and write every key."""
        self.cli("role", "add", name)
        self.cli("role", "grant", name, "readwrite", "", "--allow-all")
        self.cli("user", "add", name, "--role", name)
        return self.issue("client", name, name)

    def connect(self, tls=None, timeout=60):
        return self.enter_context(distkv.connect(self.endpoints, timeout=timeout, tls_dir=tls or self.root))

    def logged(self, message):
        """The text of the nodes' log records with this message."""
        return [line for node in self.nodes for line in node.log.read_text().splitlines() if message in line]

    def assert_audited(self, *words):
        assert any(all(word in line for word in ("root", *words)) for line in self.logged("admin action")), words

    def get(self, node, path):
        connection = HTTPConnection(node.http, timeout=60)
        self.callback(connection.close)
        connection.request("GET", path)
        return connection.getresponse().read().decode()

    def metric(self, node, name):
        return float(re.search(rf"^distkv_{name} (\S+)$", self.get(node, "/metrics"), re.MULTILINE)[1])

    def replace(self, path, contents):
        staged = self.directory / "staged"
        staged.write_bytes(contents)
        shutil.move(staged, path)


class Runbook:
    """Runs the commands of one section of docs/incidents.md or docs/recovery.md, in order."""

    def __init__(self, site, title):
        pages = "".join((ROOT / "docs" / page).read_text() for page in ("incidents.md", "recovery.md"))
        section = pages.split(f"\n## {title}\n")[1].split("\n## ")[0]
        blocks = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
        self.site, self.commands = site, [shlex.split(line, comments=True) for line in "".join(blocks).splitlines()]

    def step(self, name, replacements=None):
        """Runs the next command, which must be `name`. `replacements` stand for what an operator read earlier."""
        program, *arguments = self.commands.pop(0)
        assert (program, arguments[0]) == ("distkv", name)
        assert set(replacements or ()) <= set(arguments)
        return self.site.cli(*((replacements or {}).get(word, word) for word in arguments))


@pytest.fixture
def site(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("DISTKV_")]:
        monkeypatch.delenv(name)
    with Site(tmp_path) as site:
        yield site


@pytest.fixture
def runbook(site):
    """Opens a section. The test fails unless it runs all of the section's commands."""
    opened = []

    def open_section(title):
        opened.append(Runbook(site, title))
        return opened[-1]

    yield open_section
    assert [section.commands for section in opened] == [[]] * len(opened)
