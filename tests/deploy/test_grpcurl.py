"""A standard gRPC client works over mutual TLS with certificates from openssl."""

import json
import shutil
from base64 import b64encode

import pytest
from processes import run, run_unchecked

RSA = ("-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048")
P256 = ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")
P384 = ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384")
KEYS = {
    "rsa-pkcs1": (RSA, "RSA PRIVATE KEY"),
    "rsa-pkcs8": (RSA, "PRIVATE KEY"),
    "ec-sec1": (P256, "EC PRIVATE KEY"),
    "ec-pkcs8": (P384, "PRIVATE KEY"),
}
CA = ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign"]
CLIENT = ["basicConstraints=CA:FALSE", "extendedKeyUsage=clientAuth"]
NODE = ["basicConstraints=CA:FALSE", "extendedKeyUsage=serverAuth,clientAuth"]
VALUE = b64encode(b"apple").decode()


def issue(directory, name, extensions, key_type, issuer=None):
    """Writes ca.crt, tls.key, and tls.crt with any intermediate. Without an issuer it is self-signed."""
    directory.mkdir()
    key, certificate = directory / "tls.key", directory / "tls.crt"
    algorithm, label = KEYS[key_type]
    encoding = [] if label == "PRIVATE KEY" else ["-traditional"]
    run("openssl", "pkey", *encoding, "-out", key, stdin=run("openssl", "genpkey", *algorithm))
    assert key.read_text().startswith(f"-----BEGIN {label}-----")

    options = [word for extension in extensions for word in ("-addext", extension)]
    if issuer:
        options += ["-CA", issuer / "tls.crt", "-CAkey", issuer / "tls.key"]
    chain = run("openssl", "req", "-x509", "-config", "/dev/null", "-key", key, "-subj", f"/CN={name}", *options)
    if issuer:
        chain += (issuer / "tls.crt").read_text().removesuffix((issuer / "ca.crt").read_text())
    certificate.write_text(chain)
    shutil.copy(issuer / "ca.crt" if issuer else certificate, directory / "ca.crt")
    return directory


def start(node, directory, key_type, intermediate=False):
    """Starts the node and returns root's TLS directory."""
    ca = issue(directory / "ca", "Test CA", CA, key_type)
    if intermediate:
        ca = issue(directory / "intermediate", "Test intermediate", CA, key_type, ca)
    issue(node.tls, "node", [*NODE, f"subjectAltName=IP:{node.host}"], key_type, ca)
    node.launch()
    node.wait_ready()
    return issue(directory / "root", "root", CLIENT, key_type, ca)


def identity(directory):
    return ["-cert", directory / "tls.crt", "-key", directory / "tls.key"]


def call(node, credentials, method, key, **fields):
    request = json.dumps({"key": b64encode(key).decode(), **fields})
    options = ["-max-time", 60, "-cacert", node.tls / "ca.crt", *credentials, "-d", request]
    return run_unchecked("grpcurl", *options, node.address, f"distkv.v1.Kv/{method}")


def assert_round_trip(node, credentials):
    put = call(node, credentials, "Put", b"app/fruit", value=VALUE)
    assert put.returncode == 0, put.stderr
    get = call(node, credentials, "Get", b"app/fruit")
    assert get.returncode == 0, get.stderr
    assert json.loads(get.stdout)["entry"]["value"] == VALUE


@pytest.mark.parametrize("intermediate", [False, True], ids=["direct", "intermediate"])
@pytest.mark.parametrize("key_type", KEYS)
def test_mutual_tls(node, tmp_path, key_type, intermediate):
    root = start(node, tmp_path, key_type, intermediate)
    assert_round_trip(node, identity(root))
    assert run(node.binary, "get", "app/fruit", "--endpoints", node.address, "--tls-dir", root) == "apple\n"


def test_a_missing_or_untrusted_certificate_is_refused(node, tmp_path):
    start(node, tmp_path, "ec-sec1")
    other_ca = issue(tmp_path / "other-ca", "Test CA", CA, "ec-sec1")
    other_root = issue(tmp_path / "other-root", "root", CLIENT, "ec-sec1", other_ca)
    for credentials in [], identity(other_root):
        assert "Unauthenticated" in call(node, credentials, "Get", b"app/fruit").stderr


def test_a_token_has_its_users_permissions(node, tmp_path):
    root = start(node, tmp_path, "ec-sec1")
    as_root = ["--endpoints", node.address, "--tls-dir", root, "--timeout=60"]
    run(node.binary, "role", "add", "app", *as_root)
    run(node.binary, "role", "grant", "app", "readwrite", "app/", *as_root)
    run(node.binary, "user", "add", "alice", "--role", "app", *as_root)
    token = run(node.binary, "token", "create", "alice", *as_root).strip()
    bearer = ["-H", f"authorization: Bearer {token}"]

    assert_round_trip(node, bearer)
    assert "PermissionDenied" in call(node, bearer, "Get", b"other/fruit").stderr
    run(node.binary, "user", "remove", "alice", *as_root)
    assert "Unauthenticated" in call(node, bearer, "Get", b"app/fruit").stderr
    assert token not in node.log.read_text()


def test_a_secrets_certificate_and_a_token_are_enough(node, tmp_path):
    secret, other = tmp_path / "secret", tmp_path / "other"
    for file in secret, other:
        run(node.binary, "secret", "new", file)
    node.launch(f"--secret-file={secret}", tls=False)
    node.wait_ready()
    token = run(node.binary, "token", "create", "root", "--endpoints", node.address, "--secret-file", secret).strip()
    bearer = ["-H", f"authorization: Bearer {token}"]
    node.tls.mkdir()

    (node.tls / "ca.crt").write_text(run(node.binary, "secret", "ca", "--secret-file", secret))
    for name in [], ["-authority", "distkv"]:
        assert_round_trip(node, [*bearer, *name])
    assert "Unauthenticated" in call(node, [], "Get", b"app/fruit").stderr
    (node.tls / "ca.crt").write_text(run(node.binary, "secret", "ca", "--secret-file", other))
    assert "unknown authority" in call(node, bearer, "Get", b"app/fruit").stderr
