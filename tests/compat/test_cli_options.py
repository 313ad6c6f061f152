"""A release's commands, flags, configuration keys and environment variables exist in the new binary."""

import json
import re
from pathlib import Path

import pytest
from builds import NEW_BINARY, Release
from nodes import Cluster
from processes import run, run_unchecked


def commands(binary: Path) -> set[str]:
    return set(re.findall(r"^  ([a-z][a-z-]*)  ", run(binary, "-h"), re.MULTILINE)) - {"help"}


def options(binary: Path, *command: str) -> set[str]:
    """Lists the flags in a command's help, with whether they take a value, their choices and their variables."""
    found = set()
    for entry in re.split(r"\n {2,6}(?=[-<\[])", run(binary, *command, "-h"))[1:]:
        declaration = re.split(r"  |\n", entry)[0]
        for flag in re.findall(r"--?\w[\w-]*", declaration) or ["positional"]:
            found.add(f"{flag} VALUE" if " <" in declaration else flag)
            found.update(f"{flag} ${variable}" for variable in re.findall(r"\[env:\s+(\w+)", entry))
            for choices in re.findall(r"\[possible\s+values:([^\]]*)", entry):
                found.update(f"{flag}={choice.strip()}" for choice in choices.split(","))
    return found


def test_commands_and_flags_exist(release: Release) -> None:
    old = commands(release.binary)
    assert {"serve", "completion"} <= old
    assert {"--json", "--prefer=nearest", "--endpoints $DISTKV_ENDPOINTS"} <= options(release.binary, "get")
    assert old - commands(NEW_BINARY) == set()
    assert options(release.binary) - options(NEW_BINARY) == set()
    for command in sorted(old):
        assert options(release.binary, command) - options(NEW_BINARY, command) == set(), command


@pytest.mark.parametrize("form", ["flags", "file"])
def test_serve_accepts_all_settings(release: Release, form: str, tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        node = cluster.nodes[0]
        settings = {
            "listen": node.address,
            "advertise": node.address,
            "data_dir": str(node.directory),
            "in_memory": False,
            "join": [node.address],
            "bootstrap": True,
            "partitions": 2,
            "replication_factor": 1,
            "vnodes": 32,
            "zone": "east",
            "weight": 1.5,
            "start_timeout": 90.5,
            "memory_limit": "128MiB",
            "log_budget": "512MiB",
            "disk_reserve": 0,
            "snapshot_rate": "8MiB",
            "compaction_rate": "64MiB",
        }
        flags = {"--" + name.replace("_", "-"): json.dumps(value).strip('["]') for name, value in settings.items()}
        released = set(re.findall(r"--[\w-]+", " ".join(options(release.binary, "serve"))))
        assert released - flags.keys() == {"--config", "--help"}, "add the release's settings to this test"
        if form == "flags":
            node.serve(NEW_BINARY, *(f"{flag}={value}" for flag, value in flags.items()))
        else:
            file = tmp_path / "node.toml"
            file.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items()))
            node.serve(NEW_BINARY, f"--config={file}")
        node.wait_ready()
        status = json.loads(cluster.cli(NEW_BINARY, "status", "--json"))
        (member,) = json.loads(cluster.cli(NEW_BINARY, "members", "--json"))
        assert (status["partitions"], status["replication_factor"], status["durable"]) == (2, 1, True)
        assert (member["address"], member["zone"], member["weight"]) == (node.address, "east", 1.5)


def test_environment_variables_apply(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        for level in ("off", "trace"):
            environment = {"DISTKV_ENDPOINTS": cluster.endpoints, "DISTKV_LOG": level}
            result = run_unchecked(NEW_BINARY, "status", "--timeout=60", env=environment)
            assert cluster.endpoints in result.stdout
            assert bool(result.stderr) == (level == "trace")
