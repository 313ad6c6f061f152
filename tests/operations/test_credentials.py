"""Revocation lists, identities from SANs, the server name, the role for backups, and tokens after a restore."""

import json
import shutil
import ssl

import distkv
import pytest
from processes import run, run_unchecked, wait_until


def revoke(site, tls):
    run(site.nodes[0].binary, "certs", "revoke", tls, "--ca", site.ca)
    crl = (site.ca / "ca.crl").read_bytes()
    for node in site.nodes:
        site.replace(node.tls / "ca.crl", crl)
    return crl


def is_refused(call):
    try:
        call()
    except distkv.UnauthenticatedError:
        return True
    except (distkv.TimeoutError, distkv.UnavailableError):
        return False
    return False


def test_a_revocation_ends_open_connections_and_spares_other_certificates(site):
    site.start(2)
    leaked, fresh = site.add_user("shop"), site.issue("client", "shop", "fresh")
    thief = site.connect(leaked)
    thief.put_many({str(n): "" for n in range(50)}, by_partition=True)
    stolen = {it["address"] for it in site.json("clients")["connections"] if it["user"] == "shop"}
    owner = site.connect(fresh)
    owner.count("")
    revoke(site, leaked)
    wait_until(lambda: stolen - {it["address"] for it in site.json("clients")["connections"]}, "a closed connection")
    for node in site.nodes:
        attempt = (node.binary, "count", "--endpoints", node.address, "--tls-dir", leaked)
        wait_until(lambda attempt=attempt: "revoked" in run_unchecked(*attempt).stderr, "a refusal")
    wait_until(lambda: is_refused(lambda: thief.put("1", "stolen", timeout=2)), "a refusal of the open client")
    assert owner.count("") == 50


def test_a_bad_crl_leaves_the_previous_one_in_force(site, tmp_path):
    [node] = site.start(1).nodes
    first, second = site.add_user("first"), site.add_user("second")
    older, current = revoke(site, first), revoke(site, second)
    wait_until(lambda: "revoked" in site.attempt("count", tls=second).stderr, "the revocation")
    other = tmp_path / "other"
    run(node.binary, "certs", "ca", other)
    run(node.binary, "certs", "client", "x", "--ca", other, "--out", tmp_path / "x")
    run(node.binary, "certs", "revoke", tmp_path / "x", "--ca", other)
    # A copy of the CA reaches the same number with other entries.
    copy = shutil.copytree(site.ca, tmp_path / "copy")
    (copy / "ca.crl").write_bytes(older)
    run(node.binary, "certs", "revoke", first, "--ca", copy)
    der = ssl.PEM_cert_to_DER_cert(current.decode().replace("X509 CRL", "CERTIFICATE"))
    faults = [
        (current[:150], "complete CRLs"),
        (b"", "complete CRLs"),
        (der[:-1], "complete CRLs"),
        (older, "older than the one in use"),
        ((copy / "ca.crl").read_bytes(), "lacks its entries"),
        (None, "missing or older"),
        (older + current, "two CRLs"),
        ((other / "ca.crl").read_bytes(), "not signed by a CA"),
    ]
    # Each good version is the same list, as another tool or system might save it.
    good = [der, current.replace(b"\n", b"\r\n"), b"\xef\xbb\xbf" + current]
    for index, (contents, cause) in enumerate(faults):
        warnings = len(site.logged("TLS files were rejected"))
        if contents is None:
            (node.tls / "ca.crl").unlink()
        else:
            site.replace(node.tls / "ca.crl", contents)
        wait_until(lambda warnings=warnings: len(site.logged("TLS files were rejected")) > warnings, cause)
        assert cause in site.logged("TLS files were rejected")[-1]
        assert "ca.crl" in site.logged("TLS files were rejected")[-1]
        assert "revoked" in site.attempt("count", tls=second).stderr
        site.cli("count")
        site.replace(node.tls / "ca.crl", good[index % len(good)])
        wait_until(lambda: site.metric(node, "tls_reload_failed") == 0, "the good list")

    node.stop()
    site.replace(node.tls / "ca.crl", current[:150])
    node.start(node.binary, *node.flags)
    assert node.process.wait(120) == 1
    assert "complete CRLs" in node.log.read_text()


def test_a_san_is_an_identity_only_by_the_mapping(site, tmp_path):
    if shutil.which("openssl") is None:
        pytest.skip("openssl: not installed")
    [node] = site.start(1).nodes
    site.add_user("shop")
    tls, san = tmp_path / "spiffe", "URI:spiffe://example.org/shop"
    tls.mkdir()
    shutil.copy(site.ca / "ca.crt", tls)
    (tls / "extensions").write_text(f"subjectAltName=critical,{san}\nextendedKeyUsage=clientAuth\n")
    request = run("openssl", "req", "-new", "-newkey", "rsa:2048", "-nodes", "-subj", "/", "-keyout", tls / "tls.key")
    signer = ("-CA", site.ca / "ca.crt", "-CAkey", site.ca / "ca.key")
    run("openssl", "x509", "-req", *signer, "-extfile", tls / "extensions", "-out", tls / "tls.crt", stdin=request)
    assert "tls_identities" in site.attempt("count", tls=tls).stderr

    site.replace(node.tls / "identities.json", json.dumps({san: "shop"}).encode())
    wait_until(lambda: site.attempt("count", tls=tls).returncode == 0, "the mapping")
    assert "user=`shop`" in site.attempt("user", "list", tls=tls).stderr
    db = site.connect(tls)
    site.replace(node.tls / "identities.json", b"{}")
    wait_until(lambda: is_refused(lambda: db.get("key", timeout=2)), "the open connection to end")


def test_the_server_name_replaces_the_dialed_host(site):
    [node] = site.start(1).nodes
    host = node.address.partition(":")[0]
    run(node.binary, "certs", "node", host, "db.example", "--ca", site.ca, "--out", node.tls, "--force")
    wait_until(lambda: site.attempt("count", "--tls-server-name=db.example").returncode == 0, "the new certificate")
    with distkv.connect(f"distkv://{node.address}?tls_server_name=db.example", tls_dir=site.root, timeout=60) as db:
        db.put("key", "value")
    assert "certificate was rejected" in site.attempt("count", "--tls-server-name=other.example").stderr
    assert "without a port" in site.attempt("count", "--tls-server-name=db.example:7400").stderr


def test_the_backup_role_allows_backups_and_nothing_else(site, tmp_path):
    site.start(2)
    site.cli("put", "key", "value")
    assert "distkv:backup" in site.attempt("backup", tmp_path / "backup", tls=site.add_user("shop")).stderr
    site.cli("role", "add", "distkv:backup")
    site.cli("user", "add", "nightly", "--role", "distkv:backup")
    tls = site.issue("client", "nightly", "nightly")
    assert json.loads(site.cli("backup", tmp_path / "backup", "--json", tls=tls))["keys"] == 1
    wait_until(lambda: site.json("health")["backup_age_ms"] is not None, "the record of the backup")
    for command in (
        ["get", "key"],
        ["user", "list"],
        ["du"],
        ["restore", tmp_path / "backup", "--prefix=k", "--dry-run"],
    ):
        assert "PermissionDenied" in site.attempt(*command, tls=tls).stderr


@pytest.mark.parametrize("online", [False, True])
@pytest.mark.parametrize("drop", [False, True])
def test_a_restore_needs_a_choice_to_keep_or_drop_tokens(site, tmp_path, online, drop):
    [node] = site.start(1).nodes
    site.cli("user", "add", "former", "--role", "admin")
    token = site.cli("token", "create", "former").strip()
    site.cli("backup", tmp_path / "backup")
    node.stop()
    shutil.rmtree(node.directory)

    def start():
        node.start(node.binary, *node.flags)
        node.wait_ready()

    if online:
        start()
    where = "--online" if online else f"--data-dir={node.directory}"
    refused = site.attempt("restore", tmp_path / "backup", where)
    assert refused.returncode == 1
    assert "--keep-tokens or --drop-tokens" in refused.stderr
    restored = site.attempt("restore", tmp_path / "backup", where, "--drop-tokens" if drop else "--keep-tokens")
    assert restored.returncode == 0, restored.stderr
    assert "(users: 1), including what was revoked" in restored.stderr
    if not online:
        start()
    assert site.attempt("user", "list", f"--token={token}").returncode == int(drop)
