"""Runs the example alert rules and dashboard queries in a real Prometheus that scrapes three TLS nodes."""

import json
import math
import re
import signal
from urllib.parse import urlencode

import pytest
import yaml
from processes import run, spawn, wait_until


@pytest.fixture
def prometheus(cluster, examples, http_endpoint, tmp_path):
    """Starts the cluster and Prometheus. Yields a function that calls the Prometheus API."""
    archive = tmp_path / "archive"
    run(cluster.nodes[0].binary, "archive", "create", archive, "--cluster-name=shop")
    cluster.start("--cluster-name=shop", f"--archive={archive}")
    config = yaml.safe_load((examples / "prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["rule_files"] = [str(examples / name) for name in config["rule_files"]]
    [job] = config["scrape_configs"]
    job["static_configs"] = [{"targets": [node.http.address for node in cluster.nodes]}]
    (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(config))

    def api(path, **parameters):
        status, body = http_endpoint.get(f"/api/v1/{path}?{urlencode(parameters)}")
        assert status == 200, body
        return json.loads(body)["data"]

    with spawn(
        "prometheus",
        f"--config.file={tmp_path / 'prometheus.yml'}",
        f"--storage.tsdb.path={tmp_path / 'tsdb'}",
        f"--web.listen-address={http_endpoint.address}",
    ) as process:
        wait_until(lambda: process.poll() is not None or http_endpoint.status("/-/ready") == 200, "Prometheus")
        assert process.poll() is None
        yield api


def values(prometheus, query):
    samples = [float(series["value"][1]) for series in prometheus("query", query=query)["result"]]
    return [sample for sample in samples if math.isfinite(sample)]


def rules(prometheus):
    return {rule["name"]: rule for group in prometheus("rules")["groups"] for rule in group["rules"]}


def test_promtool_accepts_the_examples(examples):
    run("promtool", "check", "config", examples / "prometheus.yml")
    run("promtool", "check", "rules", "--lint-fatal", examples / "alerts.yml")


def test_the_dashboard_and_rules_have_data(cluster, prometheus, examples):
    wait_until(lambda: values(prometheus, "distkv_ready") == [1, 1, 1], "three ready nodes")
    # After the first scrape, so that rates and quantiles see an increase.
    cluster.cli("put", "key", "value")
    cluster.cli("get", "key")
    cluster.cli("queue", "put", "mail", "value")
    for node in cluster.nodes:
        status, text = node.http.get("/metrics")
        assert status == 200
        run("promtool", "check", "metrics", stdin=text)

    dashboard = (examples / "dashboard.json").read_text()
    for name in set(re.findall(r"distkv_\w+", dashboard + (examples / "alerts.yml").read_text())):
        wait_until(lambda name=name: values(prometheus, name), name)
    queries = [target["expr"] for panel in json.loads(dashboard)["panels"] for target in panel["targets"]]
    assert queries
    for query in queries:
        query = query.replace("$job", "distkv").replace("$__rate_interval", "5m")
        wait_until(lambda query=query: values(prometheus, query), f"data for {query}")
    assert {rule["health"] for rule in rules(prometheus).values()} == {"ok"}
    assert [name for name, rule in rules(prometheus).items() if rule["state"] == "firing"] == []


def test_killing_two_nodes_fires_the_quorum_alert(cluster, prometheus):
    def wait_for_alert(name, state):
        wait_until(lambda: rules(prometheus)[name]["state"] == state, f"{name} to be {state}")

    survivor, first, second = cluster.nodes
    wait_until(lambda: values(prometheus, "distkv_ready") == [1, 1, 1], "three ready nodes")

    first.stop(signal.SIGKILL)
    wait_for_alert("DistkvNodeDown", "pending")
    wait_for_alert("DistkvUnderReplicated", "pending")
    wait_for_alert("DistkvNoFailureTolerated", "pending")
    wait_for_alert("DistkvQuorumLost", "inactive")
    wait_until(lambda: survivor.http.status("/readyz") == 200, "readiness with two nodes")

    second.stop(signal.SIGKILL)
    wait_for_alert("DistkvQuorumLost", "firing")
    wait_until(lambda: survivor.http.status("/readyz") == 503, "the readiness probe to fail")
    assert survivor.http.status("/livez") == 200

    second.launch()
    wait_for_alert("DistkvQuorumLost", "inactive")
    wait_until(lambda: survivor.http.status("/readyz") == 200, "the readiness probe to recover")
