"""A revoked certificate stays refused across restarts, broken files and a new CA."""

import shutil
import signal

import distkv
import pytest
from processes import run, wait_until


def certs(site, *arguments):
    return run(site.nodes[0].binary, "certs", *arguments)


def is_revoked(site, tls):
    return "is revoked" in site.attempt("count", tls=tls).stderr


def restart(node, *flags):
    node.start(node.binary, *node.flags, *flags)
    node.wait_ready()


def test_a_restart_keeps_a_revocation_until_the_saved_lists_are_deleted(site):
    [node] = site.start(1).nodes
    lost, crl = site.issue("client", "root", "lost"), node.tls / "ca.crl"
    certs(site, "crl", "--ca", site.ca)
    older = (site.ca / "ca.crl").read_bytes()
    certs(site, "revoke", lost, "--ca", site.ca)
    site.replace(node.tls / "identities.json", b"not JSON")
    site.replace(crl, (site.ca / "ca.crl").read_bytes())
    wait_until(lambda: is_revoked(site, lost), "the revocation")
    saved = node.directory / "distkv-revocations.crl"
    wait_until(saved.exists, "the saved list")
    (node.tls / "identities.json").unlink()

    for change in lambda: site.replace(crl, older), crl.unlink:
        node.stop(signal.SIGKILL)
        change()
        restart(node)
        assert is_revoked(site, lost)
        assert site.metric(node, "tls_reload_failed") == 1
        assert site.logged("missing or older")
        site.cli("count")

    node.stop()
    saved.unlink()
    restart(node)
    site.cli("count", tls=lost)


def test_a_node_with_tls_crl_moves_to_a_ca_that_has_revoked_nothing(site, tmp_path):
    [node] = site.start(1).nodes
    old, new, crl = site.issue("client", "root", "old"), tmp_path / "new", tmp_path / "revoked.crl"
    certs(site, "revoke", site.issue("client", "root", "gone"), "--ca", site.ca)
    for copy in crl, site.root / "ca.crl":
        shutil.copy(site.ca / "ca.crl", copy)
    node.stop()
    restart(node, f"--tls-crl={crl}")

    certs(site, "ca", new)
    for tls in node.tls, site.root, old:
        site.replace(tls / "ca.crt", (site.ca / "ca.crt").read_bytes() + (new / "ca.crt").read_bytes())
    certs(site, "node", node.address.partition(":")[0], "--ca", new, "--out", node.tls, "--force")
    certs(site, "client", "root", "--ca", new, "--out", site.root, "--force")
    for tls in node.tls, site.root:
        site.replace(tls / "ca.crt", (new / "ca.crt").read_bytes())
    # The node and the client still have the old CA's list.
    wait_until(lambda: "from a trusted CA" in site.attempt("count", tls=old).stderr, "the old CA's removal")
    node.stop()
    restart(node, f"--tls-crl={crl}")
    site.cli("count")
    assert site.metric(node, "tls_reload_failed") == 1

    certs(site, "crl", "--ca", new)
    site.replace(crl, (new / "ca.crl").read_bytes())
    wait_until(lambda: site.metric(node, "tls_reload_failed") == 0, "the new CA's empty list")

    # A CA that has lost its list continues from the one that a node has saved.
    saved = (node.directory / "distkv-revocations.crl").read_bytes()
    assert saved.count(b"BEGIN X509 CRL") == 2
    (new / "ca.crl").write_bytes(saved)
    certs(site, "revoke", site.root, "--ca", new)
    assert (new / "ca.crl").read_bytes().count(b"BEGIN X509 CRL") == 1
    site.replace(crl, (new / "ca.crl").read_bytes())
    wait_until(lambda: is_revoked(site, site.root), "the revocation")
    assert site.metric(node, "tls_reload_failed") == 0


def test_a_client_leaves_a_revoked_node(site):
    [node] = site.start(1).nodes
    db = site.connect()
    db.put("key", "value")
    certs(site, "revoke", node.tls, "--ca", site.ca)
    site.replace(site.root / "ca.crl", (site.ca / "ca.crl").read_bytes())
    assert is_revoked(site, site.root)

    def is_refused():
        try:
            db.get("key", timeout=2)
        except (distkv.UnauthenticatedError, distkv.TimeoutError, distkv.UnavailableError) as error:
            return "is revoked" in str(error)
        return False

    wait_until(is_refused, "the open connection to end")


OPENSSL_CONFIG = """
[ca]
default_ca = own
[own]
database = {dir}/index
crlnumber = {dir}/number
default_md = sha256
default_crl_days = 30
[directory]
CN = CRL1
[sub]
basicConstraints = critical,CA:TRUE
[client]
crlDistributionPoints = dirName:directory
[complete]
issuingDistributionPoint = critical,@point
[point]
fullname = dirName:directory
[delta]
2.5.29.27 = critical,ASN1:INTEGER:1
[indirect]
issuingDistributionPoint = critical,indirectCRL:TRUE
"""


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl: not installed")
def test_lists_from_openssl_are_enforced_or_rejected(site, tmp_path):
    [node] = site.start(1).nodes
    config, sub, tls = tmp_path / "openssl.cnf", tmp_path / "sub", tmp_path / "client"
    config.write_text(OPENSSL_CONFIG.format(dir=tmp_path))
    (tmp_path / "index").touch()
    (tmp_path / "number").write_text("01\n")
    pss = ("-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest")
    for stem, name, ca, options in (sub / "ca", "issuing", site.ca, ()), (tls / "tls", "root", sub, pss):
        stem.parent.mkdir()
        key = ("-newkey", "rsa:2048", "-nodes", "-keyout", f"{stem}.key")
        request = run("openssl", "req", "-new", *key, "-subj", f"/CN={name}")
        signer = ("-CA", ca / "ca.crt", "-CAkey", ca / "ca.key", *options)
        extensions = ("-extfile", config, "-extensions", stem.parent.name)
        run("openssl", "x509", "-req", *signer, *extensions, "-out", f"{stem}.crt", stdin=request)
    shutil.copy(site.ca / "ca.crt", tls)
    site.replace(node.tls / "ca.crt", (site.ca / "ca.crt").read_bytes() + (sub / "ca.crt").read_bytes())
    wait_until(lambda: site.attempt("count", tls=tls).returncode == 0, "the intermediate CA")

    ca = ("openssl", "ca", "-config", config, "-cert", sub / "ca.crt", "-keyfile", sub / "ca.key", *pss)
    run(*ca, "-revoke", tls / "tls.crt")
    for kind in "delta", "indirect":
        before = len(site.logged("delta and indirect CRLs"))
        site.replace(node.tls / "ca.crl", run(*ca, "-gencrl", "-crlexts", kind).encode())
        wait_until(lambda before=before: len(site.logged("delta and indirect CRLs")) > before, kind)
        (node.tls / "ca.crl").unlink()
        wait_until(lambda: site.metric(node, "tls_reload_failed") == 0, "the list's removal")
    site.replace(node.tls / "ca.crl", run(*ca, "-gencrl", "-crlexts", "complete").encode())
    wait_until(lambda: is_revoked(site, tls), "the revocation")


def test_health_warns_until_every_node_has_the_list(site):
    nodes = site.start(2).nodes
    certs(site, "revoke", site.issue("client", "root", "lost"), "--ca", site.ca)
    for node in nodes:
        site.replace(node.tls / "ca.crl", (site.ca / "ca.crl").read_bytes())
        missing = node is not nodes[-1]
        wait_until(lambda missing=missing: ("refuses fewer" in site.attempt("health").stderr) == missing, "health")
