"""Certificates, access control, environment variables and logs of the command line."""

import contextlib
import json
import os
import select
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

PROGRAM = [sys.executable, "-m", "distkv"]


@pytest.fixture(autouse=True)
def _isolated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("DISTKV_"):
            monkeypatch.delenv(name)


def execute(command: list[str], status: int, variables: dict[str, str]) -> str:
    """Checks the exit status; returns stdout on success and stderr on failure."""
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == status, done.stderr
    return (done.stderr if status else done.stdout).strip()


def cli(line: str, **variables: str) -> str:
    return execute([*PROGRAM, *shlex.split(line)], 0, variables)


def refused(line: str, **variables: str) -> str:
    return execute([*PROGRAM, *shlex.split(line)], 1, variables)


def openssl(line: str) -> str:
    return execute(["openssl", *line.split()], 0, {})


@contextlib.contextmanager
def serve(flags: str, stderr: int | None = None, /, **variables: str) -> Iterator[dict[str, str]]:
    """Runs a node that logs to the file `log`, and yields the fields of its ready line."""
    command = [*PROGRAM, "serve", "--in-memory", "--listen=127.0.0.1:0", *flags.split()]
    with (
        Path("log").open("w") as log,
        subprocess.Popen(
            command, env=os.environ | variables, stdout=subprocess.PIPE, stderr=stderr or log.fileno(), text=True
        ) as node,
    ):
        try:
            assert node.stdout is not None
            assert select.select([node.stdout], [], [], 60)[0]
            ready = node.stdout.readline()
            assert ready.startswith("ready "), Path("log").read_text()
            yield dict(field.split("=") for field in ready.split()[1:])
            node.terminate()
            assert node.wait(60) == 0
        finally:
            node.kill()


@pytest.fixture
def certificates() -> None:
    cli("certs ca ca")
    cli("certs node localhost 127.0.0.1 [::1] *.db.test --ca ca --out node")
    cli("certs client root --ca ca --out root")


@pytest.mark.usefixtures("certificates")
def test_certificates_are_valid_and_private() -> None:
    verify = "verify -x509_strict -CAfile ca/ca.crt"
    openssl(f"{verify} -purpose sslserver -verify_hostname a.db.test -verify_ip ::1 node/tls.crt")
    openssl(f"{verify} -purpose sslclient node/tls.crt root/tls.crt")
    assert "Server" not in openssl("x509 -in root/tls.crt -noout -ext extendedKeyUsage")
    assert {file.name for file in Path("node").iterdir()} == {"ca.crt", "tls.crt", "tls.key"}
    for key in map(Path, ["ca/ca.key", "node/tls.key", "root/tls.key"]):
        assert (key.stat().st_mode & 0o777, key.parent.stat().st_mode & 0o777) == (0o600, 0o700)


@pytest.mark.usefixtures("certificates")
def test_refused_commands_change_nothing() -> None:
    before = {file: file.read_bytes() for file in Path().glob("*/*")}
    for line, reason in [
        ("ca ca --force", "never overwritten"),
        ("client root --ca ca --out ca --force", "never overwritten"),
        ("client root --ca ca --out root", "--force"),
        ("client node --ca ca --out new", "reserved"),
        ("client root --ca missing --out new", "distkv certs ca"),
        ("node localhost:7400 --ca ca --out new", "without a port"),
    ]:
        assert reason in refused(f"certs {line}")
    assert {file: file.read_bytes() for file in Path().glob("*/*")} == before
    key = Path("root/tls.key")
    key.chmod(0o644)
    cli("certs client root --ca ca --out root --force")
    assert key.read_bytes() != before[key]
    assert key.stat().st_mode & 0o777 == 0o600


def test_reissuing_keeps_a_combined_bundle() -> None:
    cli("certs ca first")
    cli("certs ca second")
    cli("certs client root --ca first --out rotated")
    both = Path("first/ca.crt").read_text() + Path("second/ca.crt").read_text()
    Path("rotated/ca.crt").write_text(both)
    cli("certs client root --ca second --out rotated --force")
    assert Path("rotated/ca.crt").read_text() == both


def test_reissuing_never_changes_the_trusted_cas() -> None:
    cli("certs ca first")
    cli("certs ca second")
    cli("certs client root --ca first --out root")
    before = {path: path.read_bytes() for path in Path("root").iterdir()}
    assert "lacks the signing CA" in refused("certs client root --ca second --out root --force")
    assert {path: path.read_bytes() for path in Path("root").iterdir()} == before
    Path("first/ca.crt").write_text(Path("second/ca.crt").read_text() + Path("first/ca.crt").read_text())
    cli("certs client root --ca first --out root --force")
    assert Path("root/ca.crt").read_bytes() == before[Path("root/ca.crt")]


def test_the_matching_ca_of_a_bundle_signs() -> None:
    cli("certs ca old")
    cli("certs ca new")
    assert openssl("x509 -in old/ca.crt -noout -subject") != openssl("x509 -in new/ca.crt -noout -subject")
    old, new = Path("old/ca.crt").read_text(), Path("new/ca.crt").rename("new.crt").read_text()
    Path("new/ca.crt").write_text(old)
    assert "no certificate matches" in refused("certs client root --ca new --out root")
    Path("new/ca.crt").write_text(old + new)
    cli("certs client root --ca new --out root")
    assert Path("root/ca.crt").read_text() == old + new
    openssl("verify -x509_strict -CAfile new.crt root/tls.crt")


@pytest.mark.parametrize(
    "generate", ["genrsa", "genrsa -traditional", "ecparam -genkey -name prime256v1", "genpkey -algorithm ed25519"]
)
def test_a_ca_made_by_openssl_signs(generate: str) -> None:
    openssl(f"{generate} -out ca.key")
    openssl("req -x509 -key ca.key -subj /C=DE/O=Test/CN=CA -addext keyUsage=critical,keyCertSign -out ca.crt")
    cli("certs node localhost --ca . --out node")
    openssl("verify -x509_strict -CAfile ca.crt node/tls.crt")


@pytest.mark.usefixtures("certificates")
def test_users_roles_and_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    cli("certs client ada --ca ca --out ada")
    with serve("--tls-dir node --log-format json") as ready:
        monkeypatch.setenv("DISTKV_ENDPOINTS", ready["listen"])
        monkeypatch.setenv("DISTKV_TLS_DIR", "root")
        assert "DISTKV_TOKEN" in refused("role add app", DISTKV_TOKEN="")
        cli("role add app")
        cli("role grant app readwrite app/")
        cli("role grant app read \x1b[2J")
        assert r'"\u{1b}[2J"' in cli("role list")
        cli("role revoke app \x1b[2J")
        grants = [{"permission": "readwrite", "prefix": "app/"}]
        assert {"name": "app", "grants": grants} in json.loads(cli("role list --json"))
        cli("user add ada --role app")
        cli("put app/k v --tls-dir ada")
        assert "PermissionDenied" in refused("put other v --tls-cert ada/tls.crt --tls-key ada/tls.key")

        token = cli("token create ada")
        _, token_id, secret = token.split("_")
        assert {"name": "ada", "roles": ["app"], "tokens": [token_id]} in json.loads(cli("user list --json"))
        assert secret not in cli("get --help", DISTKV_TOKEN=token)
        assert secret not in refused(f"get app/k --token-file {token}")
        Path("token").write_text(token + "\n")
        cli("user revoke ada app")
        assert "PermissionDenied" in refused("get app/k", DISTKV_TOKEN=token)
        cli("user grant ada app")
        with monkeypatch.context() as patch:
            patch.delenv("DISTKV_TLS_DIR")
            assert cli("get app/k --tls-ca ca/ca.crt --token-file token", DISTKV_TOKEN=token_id) == "v"
        cli(f"token revoke {token_id}")
        assert "Unauthenticated" in refused(f"get app/k --token {token}")
        cli("user remove ada")
        cli("role remove app")
        assert "ada" not in cli("user list")
    log = Path("log").read_text()
    assert secret not in log
    records = [json.loads(line) for line in log.splitlines()]
    assert any(record["target"] == "distkv::audit" and record.get("user") == "root" for record in records)


@pytest.mark.parametrize(
    ("flag", "variable", "zone"), [("--zone=flag", "env", "flag"), ("", "env", "env"), ("", "", "file")]
)
def test_flags_override_the_environment_which_overrides_the_file(flag: str, variable: str, zone: str) -> None:
    Path("node.toml").write_text('zone = "file"\nhttp_listen = "127.0.0.1:0"\n')
    variables = {"DISTKV_ZONE": variable} if variable else {}
    with serve(flag, DISTKV_CONFIG="node.toml", DISTKV_DATA_DIR="unused", **variables) as ready:
        assert list(ready)[-1] == "http"
        assert zone in cli(f"members --endpoints {ready['listen']}").split()
    assert not Path("unused").exists()


def test_the_final_error_follows_the_log_format() -> None:
    line = "serve --in-memory --listen=127.0.0.1:0 --data-dir 'a\nb'"
    assert r"a\nb" in refused(line)
    record = json.loads(refused(line, DISTKV_LOG_FORMAT="json", DISTKV_LOG="off"))
    assert record["level"] == "ERROR"
    assert "a\nb" in record["message"]
    assert "nope.toml" in json.loads(refused("serve --log-format json --config nope.toml"))["message"]
    record = json.loads(refused("serve", DISTKV_LOG_FORMAT="json", DISTKV_PARTITIONS="x"))
    assert "DISTKV_PARTITIONS" in record["message"]


def test_a_blocked_stderr_does_not_block_the_node() -> None:
    reader, writer = os.pipe()
    try:
        os.set_blocking(writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writer, bytes(4096))
        os.set_blocking(writer, True)
        with serve("", writer, DISTKV_LOG="kvcore=debug") as ready:
            cli(f"put k v --endpoints {ready['listen']}")
    finally:
        os.close(reader)
        os.close(writer)
