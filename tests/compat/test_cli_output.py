"""Commands give a release's exit codes, data output and JSON keys, with the old and the new client on new nodes."""

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from builds import NEW_BINARY, Release
from nodes import Cluster
from processes import run, run_unchecked

# Scripts parse the output of these commands, so it must stay identical; JSON objects may gain keys.
DATA_COMMANDS = [
    "put a 1",
    "put a 2 --if-revision 1 --json",
    "put b - --if-absent",
    "load input.tsv --format tsv --batch 1 --resume --json",
    "get a",
    "get a --revision --lease",
    "get a --json --consistency linearizable --prefer nearest",
    "get binary --json",
    "scan",
    "scan --json",
    "scan --prefix b --keys-only --consistency stale",
    "scan --start a --end c --reverse --limit 2 --lease --prefer leader",
    "dump --format tsv --prefix b --lease --prefer nearest",
    "dump backup --resume --json --consistency linearizable",
    "delete a --if-revision 2 --json",
    "delete a",
    "delete b",
    "load backup",
    "pause --json",
    "resume --json",
    "tune --moves-per-node 4 --move-rate 32MiB --dead-node-timeout 600 --max-dead-fraction 0.6 --json",
]
FAILING_COMMANDS = ["get absent", "put a 3 --if-absent", "delete a --if-revision 99", "load absent", "get --unknown"]

Observations = dict[str, set[str]]


def json_schema(value: object, path: str = "") -> Iterator[str]:
    """Yields the path of every key, and the type of every value that is not null."""
    yield path
    if value is not None:
        yield f"{path}: {type(value).__name__}"
    if isinstance(value, dict):
        for key, item in value.items():
            yield from json_schema(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from json_schema(item, f"{path}[]")


def observe_data_commands(client: Path, server: Path, directory: Path) -> Observations:
    observed = {}
    with Cluster(directory, 1) as cluster:
        cluster.bootstrap(server)
        (directory / "input.tsv").write_text("binary\t\\xff\\t\n\\xfe\tvalue\n")
        for command in DATA_COMMANDS + FAILING_COMMANDS:
            arguments = [*command.split(), "--endpoints", cluster.endpoints, "--timeout=60"]
            result = run_unchecked(client, *arguments, cwd=directory, stdin="from stdin")
            assert (result.returncode == 0) == (command in DATA_COMMANDS), result
            observed[command] = {f"exit code {result.returncode}"}
            if "--json" in command:
                objects = result.stdout.splitlines() if command.startswith("scan") else [result.stdout]
                for index, text in enumerate(objects):
                    observed[command] |= {f"object {index}: {item}" for item in json.loads(text).items()}
            else:
                observed[command].add(result.stdout)
    return observed


def observe_admin_commands(client: Path, server: Path, directory: Path) -> Observations:
    observed = {}
    with Cluster(directory) as cluster:
        cluster.bootstrap(server)
        first, second, third = cluster.nodes

        def call(*arguments: object) -> str:
            return run(client, *arguments, "--endpoints", first.address, "--timeout=60")

        def record(*arguments: str) -> None:
            observed[arguments[0]] = set(json_schema(json.loads(call(*arguments, "--json"))))

        call("put", "key", "value")
        call("status", "--watch")
        record("status")
        record("members")
        record("ring")
        record("plan", "--with-node=2:east", "--without-node", third.address)
        record("transfer", "0", second.address)
        third.stop(signal.SIGKILL)
        record("remove", third.address, "--force")
        record("leave", second.address, "--wait=120")
        first.stop()
        for command in ("verify", "inspect"):
            observed[command] = set(json_schema(json.loads(run(server, command, first.directory, "--json"))))
    return observed


def observe(client: Path, server: Path, directory: Path) -> Observations:
    data = observe_data_commands(client, server, directory / "data")
    return data | observe_admin_commands(client, server, directory / "admin")


@pytest.fixture(scope="module")
def expected(release: Release, tmp_path_factory: pytest.TempPathFactory) -> Observations:
    return observe(release.binary, release.binary, tmp_path_factory.mktemp("released"))


@pytest.mark.parametrize("client", ["old", "new"])
def test_output_with_new_nodes(release: Release, expected: Observations, client: str, tmp_path: Path) -> None:
    actual = observe(release.binary if client == "old" else NEW_BINARY, NEW_BINARY, tmp_path)
    missing = {command: difference for command in expected if (difference := expected[command] - actual[command])}
    assert missing == {}


@pytest.mark.parametrize("command", ["completion bash", "completion zsh", "completion fish", "man", "--version"])
def test_local_command_runs(command: str) -> None:
    assert "distkv" in run(NEW_BINARY, *command.split())
