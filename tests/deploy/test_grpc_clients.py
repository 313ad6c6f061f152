"""Stock gRPC clients work against a node, and the Go and Node.js examples do what their READMEs say."""

import json
import re
import shutil
from base64 import b64decode, b64encode
from pathlib import Path
from typing import NamedTuple

import pytest
from conftest import BINARY, ROOT, MonitoredNode
from processes import BUILD_TIMEOUT, run, run_unchecked

README_ADDRESS = "127.0.0.1:7401"
MIB = 1024 * 1024
PAGES = r"(\d+) pages"
BASH = ("bash", "-euo", "pipefail", "-c")


class Example(NamedTuple):
    """A built copy of an example, with the run command and the output from its README."""

    directory: Path
    command: str
    output: str


def build(name: str, root: Path) -> Example:
    directory = root / "examples" / name
    outputs = shutil.ignore_patterns("bin", "build", "gen", "node_modules")
    shutil.copytree(ROOT / "examples" / name, directory, ignore=outputs)
    shutil.copytree(ROOT / "proto", root / "proto")
    blocks = re.findall(r"^```\w+\n(.*?)^```$", (directory / "README.md").read_text(), re.MULTILINE | re.DOTALL)
    build_commands, command, output = blocks
    run(*BASH, build_commands, cwd=directory, timeout=BUILD_TIMEOUT)
    return Example(directory, command, output)


# With module scope, these run before `clean_environment` removes the proxy settings that downloads may need.
@pytest.fixture(scope="module")
def go_example(tmp_path_factory: pytest.TempPathFactory) -> Example:
    return build("go", tmp_path_factory.mktemp("go"))


@pytest.fixture(scope="module")
def node_example(tmp_path_factory: pytest.TempPathFactory) -> Example:
    return build("node", tmp_path_factory.mktemp("node"))


@pytest.fixture
def address(node: MonitoredNode) -> str:
    """The address of a running node with the default partitioning, as in the examples' READMEs."""
    node.start(BINARY)
    node.wait_ready()
    return node.address


def grpcurl(address: str, method: str, request: object) -> list[dict]:
    """Makes a call with grpc-go's default receive limit of 4 MiB and returns the responses."""
    options = ["-plaintext", "-max-time", 120, "-d", "@"]
    output = run("grpcurl", *options, address, f"distkv.v1.Kv/{method}", stdin=json.dumps(request))
    # Each response is an indented JSON object, so only its own opening brace starts a line.
    return [json.loads(text) for text in re.split(r"\n(?=\{)", output)]


def encode(data: bytes) -> str:
    return b64encode(data).decode()


def assert_runs_as_documented(example: Example, address: str) -> None:
    # The second run finds the keys of the first.
    for _ in range(2):
        output = run(*BASH, example.command.replace(README_ADDRESS, address), cwd=example.directory)
        # A page has at most 1,000 keys, and fewer if a partition is slow.
        assert int(re.findall(PAGES, output)[0]) >= 3
        assert re.sub(PAGES, "", output) == re.sub(PAGES, "", example.output).replace(README_ADDRESS, address)

    expected = {
        "fruit": "pear",
        "item/2499": "in stock",
        "light": "green",
        "compressed": "text" * 25_000,
        "large": "data" * (6 * MIB // 4),
    }
    for name, value in expected.items():
        stored = run(BINARY, "get", f"grpc-example/{name}", f"--endpoints={address}", "--timeout=60")
        # Comparing lines keeps pytest from computing a character diff of 6 MiB.
        assert stored.splitlines() == [value], name


def test_the_commands_of_the_guide(address: str) -> None:
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs/grpc.md").read_text(), re.MULTILINE | re.DOTALL)
    keys, queues = (run(*BASH, block.replace(README_ADDRESS, address)) for block in blocks)
    assert encode(b"apple") in keys
    assert encode(b"hi") in queues


def test_go_example(go_example: Example, address: str) -> None:
    assert run("gofmt", "-d", "main.go", cwd=go_example.directory) == ""
    run("go", "vet", "./...", cwd=go_example.directory, timeout=BUILD_TIMEOUT)
    assert_runs_as_documented(go_example, address)


def test_node_example(node_example: Example, address: str) -> None:
    # The README's build ran tsc with this configuration.
    assert json.loads((node_example.directory / "tsconfig.json").read_text())["compilerOptions"]["strict"] is True
    assert_runs_as_documented(node_example, address)


def test_the_npm_lock_file_names_no_registry() -> None:
    packages = json.loads((ROOT / "examples/node/package-lock.json").read_text())["packages"]
    assert [name for name, package in packages.items() if "resolved" in package] == []


def test_a_scan_with_a_large_value_fits_the_default_receive_limit(node: MonitoredNode) -> None:
    node.start(BINARY, "--partitions=8")
    node.wait_ready()
    address = node.address
    # The small values do not fill a page, and together with the large one they exceed 4 MiB.
    pairs = [(b"scan/%03d" % index, b"%03d" % index * 300) for index in range(900)]
    pairs.append((b"scan/large", b"x" * (7 * MIB // 2)))
    assert sum(len(value) for _, value in pairs) > 4 * MIB
    grpcurl(address, "Batch", {"changes": [{"key": encode(key), "value": encode(value)} for key, value in pairs]})

    pages = [page["pairs"] for page in grpcurl(address, "Scan", {"prefix": encode(b"scan/")})]
    assert [(b64decode(pair["key"]), b64decode(pair["value"])) for page in pages for pair in page] == pairs
    assert len(pages[-1]) == 1

    # The client does enforce the limit.
    request = json.dumps({"keys": [encode(key) for key, _ in pairs]})
    result = run_unchecked("grpcurl", "-plaintext", "-d", "@", address, "distkv.v1.Kv/GetMany", stdin=request)
    assert f"vs. {4 * MIB}" in result.stderr
