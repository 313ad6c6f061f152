"""`health` and the metrics report clock skew, the age of the last backup and risks."""

import json
import os
import select
import time
from pathlib import Path

import distkv
import pytest
from conftest import BINARY
from nodes import Cluster
from processes import run, run_unchecked, spawn, wait_until


def test_the_last_backup_is_recorded_once_it_is_complete(site, tmp_path):
    site.start(2)
    assert site.attempt("backup", tmp_path / "missing/backup").returncode == 1
    assert site.json("health")["backup_age_ms"] is None
    began = time.time()
    site.cli("backup", tmp_path / "backup")
    for node in site.nodes:
        wait_until(lambda node=node: site.metric(node, "last_backup_timestamp_seconds") >= int(began), "the metric")
    assert site.json("health")["backup_age_ms"] <= 1000 * (time.time() - began)
    result = site.attempt("health", "--wait=120")
    assert result.stdout == "healthy\n"
    assert " ago" in result.stderr


def test_a_wait_shows_its_reasons_on_a_terminal(site):
    address = site.add_node().address
    command = site.nodes[0].binary, "ok-to-stop", address, "--wait", f"--endpoints={address}", f"--tls-dir={site.root}"
    screen, terminal = os.openpty()
    with open(screen, "rb", 0) as shown, open(terminal, "wb") as stderr, spawn(*command, stderr=stderr):
        assert select.select([shown], [], [], 120)[0]
        assert shown.readline().startswith(b"not yet ok to stop: ")


def test_clock_skew_is_a_warning(site):
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        pytest.skip("libfaketime: not installed")
    site.start(1)
    assert site.json("health")["clock_skew_ms"] == 0
    site.add_node(env={"LD_PRELOAD": str(library), "FAKETIME": "+100", "FAKETIME_DONT_FAKE_MONOTONIC": "1"})
    for node in site.nodes:
        wait_until(lambda node=node: 99 < site.metric(node, "clock_skew_seconds") <= 100.01, "the metric")
    assert "clocks differ" in site.json("health", "--wait=120")["warnings"][0]


def wait_for_warnings(site, *expected):
    """The command, the library and a status page each give these warnings, and no others."""
    db = site.connect()
    sources = [
        lambda: json.loads(site.attempt("health", "--json").stdout).get("warnings", []),
        lambda: db.health_report().warnings,
        lambda: json.loads(site.get(site.nodes[0], "/status.json"))["health"]["warnings"],
    ]

    def matches(warnings):
        return len(warnings) == len(expected) and all(any(part in it for it in warnings) for part in expected)

    for source in sources:
        wait_until(lambda source=source: matches(source()), f"the warnings {expected}")
    assert site.cli("health", "--wait=120") == "healthy\n"


def test_too_few_nodes_are_a_warning_and_two_zones_on_one_machine_fail(site):
    first = site.add_node("--zone=a")
    wait_for_warnings(site, "run at least three nodes")
    assert site.metric(first, "failures_tolerated") == 0
    assert site.metric(first, "groups_dependent_on_one_zone") == 0
    site.add_node("--zone=a")
    site.add_node("--zone=b")

    def problems():
        return json.loads(site.attempt("health", "--json").stdout)["problems"]

    expected = 'the loss of zone "a" would leave no quorum for the metadata group and partitions'
    wait_until(lambda: [it.startswith(expected) for it in problems()] == [True], "only the zone to be a problem")
    assert site.attempt("health").returncode == 1
    assert site.metric(first, "failures_tolerated") == 1
    assert site.metric(first, "groups_dependent_on_one_zone") == 5
    assert site.metric(first, "groups_dependent_on_one_machine") == 0  # loopback addresses are exempt
    site.add_node("--zone=c")
    wait_for_warnings(site)


@pytest.mark.usefixtures("site")
def test_a_lost_quorum_names_recover_if_there_is_an_archive(tmp_path):
    archive = tmp_path / "archive"
    run(BINARY, "archive", "create", archive, "--cluster-name=shop")
    with Cluster(tmp_path / "cluster") as cluster:
        flags = (f"--join={cluster.endpoints}", "--bootstrap-expect=3", "--ephemeral=true", "--cluster-name=shop")
        for node in cluster.nodes:
            node.start(BINARY, *flags, f"--archive={archive}")
        survivor, *lost = cluster.nodes
        survivor.wait_ready()
        survivor.cli("health", "--wait=100")
        for node in lost:
            node.process.kill()

        def advice():
            return run_unchecked(BINARY, "health", f"--endpoints={survivor.address}").stdout

        wait_until(lambda: "run `distkv recover`" in advice(), "the advice")
        assert advice().startswith("not healthy")


def test_the_risks_of_another_node_are_warnings(site):
    node = site.start(3).nodes[2]
    wait_for_warnings(site)
    host = node.address.partition(":")[0]
    renew = ("certs", "node", host, "--ca", site.ca, "--out", node.tls, "--force")
    run(node.binary, *renew, "--days=1")
    wait_for_warnings(site, f"{node.address} has a certificate that expires within")
    run(node.binary, *renew)
    wait_for_warnings(site)

    site.replace(node.tls / "identities.json", b"{")
    wait_for_warnings(site, f"{node.address} has rejected TLS files")
    assert "rejected TLS files" in site.attempt("ok-to-stop", node.address).stderr
    (node.tls / "identities.json").unlink()

    db = site.connect(site.add_user("crawler"))
    site.cli("quota", "rate", "crawler", "1")

    def is_refused():
        try:
            db.get_many(["key"] * 5000, timeout=1)
        except distkv.OverloadedError:
            return True
        return False

    wait_until(is_refused, "a refusal")
    wait_until(lambda: any("because of a quota" in it for it in site.json("health")["warnings"]), "the warning")
