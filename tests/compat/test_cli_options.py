"""The release's commands, flags, configuration keys and environment variables exist in the new binary."""

import json
import re
from pathlib import Path

import pytest
from builds import NEW_BINARY
from cli_help import interface, recorded_interface
from nodes import Cluster, certificates, free_address
from processes import run, run_unchecked


def test_commands_and_flags_exist() -> None:
    old, new = recorded_interface(), interface(NEW_BINARY)
    assert {"distkv serve", "distkv completion"} <= old.keys()
    assert {"--json", "--prefer=nearest", "--endpoints $DISTKV_ENDPOINTS"} <= old["distkv get"]
    assert {command: missing for command in old if (missing := old[command] - new.get(command, set()))} == {}


@pytest.mark.parametrize("form", ["flags", "file"])
@pytest.mark.parametrize("security", ["tls", "secret", "secret_file"])
def test_serve_accepts_all_settings(security: str, form: str, tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        node = cluster.nodes[0]
        tls = certificates(NEW_BINARY, tmp_path / "certs", node.address) / "node"
        run(NEW_BINARY, "certs", "revoke", "alice", "--ca=ca", cwd=tls.parent)
        (tmp_path / "identities.json").write_text('{"URI:spiffe://example.org/shop": "shop"}')
        run(NEW_BINARY, "secret", "new", tmp_path / "secret")
        run(NEW_BINARY, "archive", "create", tmp_path / "archive", "--cluster-name=shop")
        known = {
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
            "bootstrap_expect": 1,
            "feature_level": 18,
            "heartbeat_interval": "200ms",
            "election_timeout": 1.5,
            "scrub_rate": "1MiB",
            "scrub_interval": "1h",
            "rebuild": False,
            "tls_dir": str(tls),
            "tls_ca": str(tls / "ca.crt"),
            "tls_cert": str(tls / "tls.crt"),
            "tls_key": str(tls / "tls.key"),
            "tls_crl": str(tls.parent / "ca/ca.crl"),
            "tls_identities": str(tmp_path / "identities.json"),
            "allow_plaintext": True,
            "same_user_only": False,
            "http_listen": free_address(),
            "disable_request_metrics": True,
            "log_format": "text",
            "leader_zone": "east",
            "local_reads": True,
            "ephemeral": True,
            "drain_timeout": "20s",
            "backup_dir": str(tmp_path / "backups"),
            "backup_interval": "2h",
            "backup_keep": 3,
            "tls_server_name": node.address.partition(":")[0],
            "archive": str(tmp_path / "archive"),
            "archive_interval": "5s",
            "archive_retention": "2h",
            "cluster_name": "shop",
            "peers": [node.address],
            "secret": (tmp_path / "secret").read_text().strip(),
            "secret_file": str(tmp_path / "secret"),
        }
        released = re.findall(r"--([\w-]+)", " ".join(recorded_interface()["distkv serve"]))
        names = {flag.replace("-", "_") for flag in released} - {"config", "help"}
        assert names - known.keys() == set(), "add the release's settings to this test"
        # These exclude each other.
        groups = {
            "tls": {"join", "bootstrap", *(name for name in names if name.startswith("tls_"))},
            "secret": {"secret", "join"},
            "secret_file": {"secret_file", "peers"},
        }
        names -= set().union(*groups.values()) - groups[security]
        settings = {name: value for name, value in known.items() if name in names}
        flags = {"--" + name.replace("_", "-"): json.dumps(value).strip('["]') for name, value in settings.items()}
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


@pytest.mark.parametrize("level", [0, 13, 17, 20])
def test_serve_refuses_other_feature_levels(level: int, tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        (node,) = cluster.nodes
        node.start(NEW_BINARY, f"--feature-level={level}")
        assert re.search(r"feature.level", node.wait_failed())
        assert not (node.directory / "identity.json").exists()


def test_environment_variables_apply(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        for level in ("off", "trace"):
            environment = {"DISTKV_ENDPOINTS": cluster.endpoints, "DISTKV_LOG": level}
            result = run_unchecked(NEW_BINARY, "status", "--timeout=60", env=environment)
            assert cluster.endpoints in result.stdout
            assert bool(result.stderr) == (level == "trace")
