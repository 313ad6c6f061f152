"""One secret secures nodes, clients and commands, and `peers` derives the settings of an instance."""

import logging
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import distkv
import pytest
from instances import DATA, is_whole, together, until


@pytest.fixture(autouse=True)
def _isolated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("DISTKV_")]:
        monkeypatch.delenv(name)


def cli(*arguments, status=0, **variables):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == status, done.stderr
    return done.stderr if status else done.stdout


@pytest.fixture(scope="module")
def secrets():
    return [cli("secret", "new").strip() for _ in range(2)]


def replace(path, *lines):
    Path("next").write_text("".join(f"{line}\n" for line in lines))
    Path("next").replace(path)


@contextmanager
def writing(db):
    """Increments a counter meanwhile. No call may fail, or take effect twice."""
    done, results = threading.Event(), []

    def write():
        try:
            while not done.wait(0.005):
                results.append(db.increment("count", timeout=30))
        except distkv.Error as error:
            results.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()
    assert results
    assert results == list(range(1, len(results) + 1))


def accepts(address, **credentials):
    try:
        with distkv.connect(address, **credentials):
            return True
    except distkv.UnauthenticatedError:
        return False


def test_only_holders_get_in(secrets):
    secret, other = secrets
    Path("secret").write_bytes(f"\ufeff{secret}\r\n".encode())
    with (
        distkv.Node(secret=f"{secret}\n") as node,
        distkv.Node(secret_file="secret", join=node.address, in_memory=True),
    ):
        for credentials in {"secret": secret}, {"secret": [secret, other]}, {"secret_file": Path("secret")}:
            assert accepts(node.address, **credentials)
        assert accepts(f"distkv://{node.address}?secret_file=secret")
        for given, cause in (None, "its secret"), (other, "another secret"), ([other, secret], "current one first"):
            with pytest.raises(distkv.UnauthenticatedError, match=cause):
                distkv.connect(node.address, secret=given)
        with pytest.raises(distkv.UnauthenticatedError, match="another secret"):
            distkv.Node(secret=other, join=node.address, bootstrap=True, allow_plaintext=True, in_memory=True)
    with distkv.Node() as plain, pytest.raises(distkv.UnauthenticatedError, match="does not use TLS"):
        distkv.connect(plain.address, secret=secret)


def test_a_bad_secret_is_an_error_that_does_not_show_it(secrets):
    secret = secrets[0]
    Path("empty").write_text("\n")
    Path("utf-16").write_text(secret, "utf-16")
    Path(long_name := "a-file-whose-name-could-be-a-secret").write_text(secret)
    for settings, cause in [
        ({"secret": ""}, "empty"),
        ({"secret": []}, "empty"),
        ({"secret": "hunter2"}, "too short"),
        ({"secret": long_name}, "set secret_file"),
        ({"secret": f"{Path.cwd()}/mistyped"}, "set secret_file"),
        ({"secret_file": "empty"}, "empty"),
        ({"secret_file": "utf-16"}, "UTF-16"),
        ({"secret_file": "missing"}, "missing"),
        ({"secret_file": "."}, "regular file"),
        ({"secret_file": secret}, "not shown"),
        ({"secret": secret, "secret_file": long_name}, "keep one"),
        ({"secret": secret, "tls_dir": "tls"}, "replaces tls_dir"),
    ]:
        for start in (
            lambda **given: distkv.Node(allow_plaintext=True, **given),
            lambda **given: distkv.connect("./data", **given),
            lambda **given: distkv.connect("127.0.0.1:1", **given),
        ):
            with pytest.raises(distkv.InvalidArgumentError, match=cause) as raised:
                start(**settings)
            assert not [text for text in (secret, "hunter2") if text in repr(raised.value)]


def test_the_command_line(secrets, service):
    assert cli("secret", "new", "secret") == ""
    assert Path("secret").stat().st_mode & 0o777 == 0o600
    assert "never overwritten" in cli("secret", "new", "secret", status=1)
    secret, at = Path("secret").read_text(), f"--endpoints={service.address(0)}"
    assert service.serve(0, "--secret-file=secret").stdout.readline().startswith("ready")
    cli("put", "app/key", "value", at, DISTKV_SECRET=secret)
    assert cli("--secret-file", "secret", "get", "app/key", at, DISTKV_SECRET=secrets[0]) == "value\n"
    assert "--secret-file" in cli("get", "app/key", at, status=1)
    for variable in "DISTKV_SECRET", "DISTKV_SECRET_FILE":
        for command in ["get", "key", at], ["serve", "--in-memory", "--listen=127.0.0.1:0"]:
            assert "InvalidArgument" in cli(*command, status=1, **{variable: ""})
    assert secret.strip() not in cli("serve", "--help", DISTKV_SECRET=secret)
    for extra in secrets[1], secrets[1][4:]:
        assert extra not in cli("serve", "--secret", secrets[0], extra, status=2)
    assert secrets[1] not in cli("members", at, "--token-file", secrets[1], status=1)
    assert cli("members", f"--endpoints=distkv://{service.address(0)}?secret_file=secret", DISTKV_SECRET=secrets[0])
    assert "ca.crt" in cli("members", at, "--tls-dir=none", status=1, DISTKV_SECRET=secret)

    Path("ca.crt").write_text(cli("secret", "ca", "--secret-file=secret"))
    assert Path("ca.crt").read_text() == cli("secret", "ca", DISTKV_SECRET=secret)
    assert "PRIVATE" not in Path("ca.crt").read_text()
    for line in "role add app", "role grant app read app/", "user add app --role app":
        cli(*line.split(), at, DISTKV_SECRET_FILE="secret")
    token = cli("token", "create", "app", at, "--secret-file=secret")
    assert cli("get", "app/key", at, "--tls-ca=ca.crt", DISTKV_TOKEN=token) == "value\n"
    assert "PermissionDenied" in cli("put", "app/key", "x", at, "--tls-ca=ca.crt", status=1, DISTKV_TOKEN=token)
    assert "Unauthenticated" in cli("get", "app/key", at, "--tls-ca=ca.crt", status=1)


def test_the_secret_is_not_logged_or_recorded(secrets, service, caplog):
    caplog.set_level(logging.DEBUG, "distkv")
    nodes = service.three(secret=secrets, http_listen="127.0.0.1:0")
    db = nodes[0].client()
    db.backup("backup")
    until((service.dir(0) / "distkv-network.json").exists)
    shown = [repr(it) for it in (nodes, db, db.status(), db.members(), db.health(), nodes[0].metrics())]
    together(distkv.Node.close, nodes)
    shown += [repr(file.read_bytes()) for file in service.root.rglob("*") if file.is_file()]
    assert caplog.text
    assert not [secret for secret in secrets for text in [*shown, caplog.text] if secret[4:] in text]
    with pytest.raises(distkv.UnauthenticatedError, match="does not record"):
        distkv.open(service.dir(0))


def test_a_command_on_a_members_directory_uses_its_secret_file(secrets, service):
    replace("secret", secrets[0])
    [db, *_] = together(lambda n: service.shared(n, secret_file="secret"), range(3))
    db.put("key", "value", timeout=30)
    until((service.dir(0) / "distkv-network.json").exists)
    assert cli("get", "key", "--endpoints", service.dir(0)) == "value\n"


def test_a_command_finds_the_secret_of_the_only_instance(secrets, service):
    replace("secret", secrets[0])
    with distkv.connect(f"distkv://./data?peers={service.address(0)}&ephemeral=true&secret_file=secret") as db:
        db.put("key", "value")
        until(Path("data/distkv-network.json").exists)
        assert cli("get", "key", "--endpoints=./data") == "value\n"


@pytest.mark.parametrize("workers", [1, 3])
def test_a_service_with_a_secret_takes_the_node_from_a_plain_process(secrets, service, workers):
    url = f"distkv://./data?peers={service.address(0)}&ephemeral=true&secret_file=secret"
    replace("secret", secrets[0])
    with distkv.connect("./data") as plain:
        plain.put("key", "value")
        for db in together(lambda _: service.enter_context(distkv.connect(url)), range(workers)):
            assert db.get("key", timeout=30) == b"value"
            assert db.status().address == service.address(0)
        with pytest.raises(distkv.UnauthenticatedError):
            plain.get("key", timeout=30)
    # A host that belongs to the service does not yield, so its refusal is final.
    with pytest.raises(distkv.UnauthenticatedError, match="another secret"):
        distkv.open("data", shared=True, listen=service.address(0), secret=secrets[1])


def test_an_open_with_only_the_secret_keeps_the_other_recorded_settings(secrets, service):
    nodes = service.three()
    nodes[0].close()
    with service.node(0, secret=secrets[0], allow_plaintext=True):
        until(lambda: "needs_secret" in (service.dir(0) / "distkv-network.json").read_text())
    with distkv.open(service.dir(0), secret=secrets[0]) as db:
        assert is_whole(db)


def test_a_changed_file_rotates_the_secret_without_a_restart(secrets, service, caplog):
    caplog.set_level(logging.INFO, "distkv")
    old, new = secrets
    replace("secret", old)
    addresses = [node.address for node in service.three(secret_file="secret")]
    with distkv.connect(addresses, secret_file="secret") as db, writing(db):
        for step, outcome in ([old, new], "reloaded"), ([new, old], "reloaded"), ([], "rejected"), ([new], "reloaded"):
            caplog.clear()
            replace("secret", *step)
            message = {"reloaded": "reloaded the TLS files", "rejected": "TLS files were rejected"}[outcome]
            until(lambda message=message: caplog.text.count(message) == 4)  # the nodes and the client
        assert not any(accepts(address, secret=[old, new]) for address in addresses)
        assert is_whole(db)


def test_a_node_that_misses_a_step_is_named(secrets, service, caplog):
    old, new = secrets
    replace("secret", old, new)
    replace("stale", old, new)
    nodes = together(lambda n: service.node(n, secret_file="secret" if n else "stale"), range(3))
    stale, db = nodes[0].client(), nodes[1].client()
    until(db.health)
    replace("secret", new, old)
    warning = f"node {nodes[0].id} has another list of secrets"
    until(lambda: any(warning in it for it in db.health_report().warnings))
    replace("secret", new)
    for side in db, stale:
        until(lambda side=side: "do not accept each other's credentials" in repr(side.health()))
    replace("stale", "")
    for text in "cannot authenticate with the member at", "new processes may not start: the secret is empty":
        until(lambda text=text: any(text in it.message for it in caplog.records if it.name == "distkv.usage"))
    replace("stale", new)
    until(stale.health)


def test_a_secret_that_is_corrected_during_the_start_is_used(secrets, service, caplog):
    caplog.set_level(logging.INFO, "distkv")
    replace("secret", secrets[1])
    url = f"distkv://./data?listen={service.address(1)}&join={service.address(0)}&secret_file=secret"
    with ThreadPoolExecutor() as pool:
        opening = pool.submit(distkv.connect, url)
        until(lambda: "waiting for other nodes" in caplog.text)
        replace("secret", secrets[0])
        until(lambda: "reloaded the TLS files" in caplog.text)
        with distkv.Node("first", listen=service.address(0), secret=secrets[0]), opening.result() as db:
            assert db.get("key") is None


def test_a_cluster_moves_from_certificate_files_to_a_secret(secrets, service):
    cli("certs", "ca", "ca")
    cli("certs", "node", "shop", "--ca=ca", "--out=tls")
    files = {"tls_dir": "tls", "tls_server_name": "shop"}
    nodes = service.three(**files)
    with distkv.connect([node.address for node in nodes], **files) as db, writing(db):
        replace("tls/ca.crt", Path("ca/ca.crt").read_text(), cli("secret", "ca", DISTKV_SECRET=secrets[0]))
        both = {"secret": secrets[0], "tls_ca": "ca/ca.crt", "tls_server_name": "shop"}
        until(lambda: all(accepts(node.address, **both) for node in nodes))
        for n in range(3):
            nodes[n].close()
            nodes[n] = service.node(n, **both)
            until(lambda: db.health(timeout=30))
    for n in range(3):
        nodes[n].close()
        nodes[n] = service.node(n, secret=secrets[0])
    assert not accepts(nodes[0].address, **files)
    with distkv.connect(nodes[0].address, secret=secrets[0], timeout=30) as db:
        assert dict(db.scan(prefix="key ")) == DATA


def instance(service, n, *flags):
    """Runs `distkv serve` with `peers`, and returns its log. Instances on one machine need `listen`."""
    command = ["serve", f"--peers={service.name}", f"--listen={service.address(n)}", f"--data-dir=n{n}", *flags]
    with Path(f"{n}.log").open("w") as log:
        process = subprocess.Popen([sys.executable, "-m", "distkv", *command], env=service.env, stdout=log, stderr=log)
    service.callback(process.wait)
    service.callback(process.kill)
    return Path(log.name)


def test_an_instance_warns_of_what_it_cannot_derive(secrets, service):
    replace("secret", secrets[0])
    service.publish(range(2))
    logs = [instance(service, n, "--secret-file=secret", "--bootstrap-expect=1", "--ephemeral") for n in range(2)]
    until(lambda: all("bootstrap_expect is 1, but there are 2 instances" in log.read_text() for log in logs))


def test_peers_without_an_archive_are_refused_before_anything_is_created(secrets, service):
    replace("secret", secrets[0])
    with pytest.raises(distkv.InvalidArgumentError, match=r"set archive.*ephemeral=false.*ephemeral=true"):
        distkv.connect(f"distkv://./data?peers={service.address(0)}&secret_file=secret")
    assert not Path("data").exists()


def test_a_member_restarts_while_its_name_does_not_resolve(secrets, service):
    flags = ["serve", f"--peers={service.name}", "--data-dir=n", "--bootstrap-expect=1", f"--secret={secrets[0]}"]
    flags.append("--ephemeral=false")
    service.publish([])
    assert "peers has no address" in cli(*flags, "--start-timeout=1", status=1, **service.env)
    service.publish([0, 1])
    assert "set listen" in cli(*flags, status=1, **service.env)
    service.publish([0])
    first = service.run(*flags)
    assert f"listen={service.address(0)}" in first.stdout.readline()
    until(Path("n/distkv-network.json").exists)
    first.kill()
    first.wait()
    service.publish([])
    assert f"listen={service.address(0)}" in service.run(*flags).stdout.readline()
