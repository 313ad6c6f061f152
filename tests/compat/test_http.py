"""New nodes serve the release's HTTP routes, and the metrics that its manual lists."""

import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from builds import NEW_BINARY, released
from nodes import Cluster, free_address
from processes import TIMEOUT, run, wait_until


def get(address: str, route: str) -> tuple[int, str]:
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("GET", route)
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_routes_respond(tmp_path: Path) -> None:
    address = free_address()
    with Cluster(tmp_path, 1) as cluster:
        run(NEW_BINARY, "archive", "create", tmp_path / "archive", "--cluster-name=shop")
        archive = (f"--archive={tmp_path / 'archive'}", "--cluster-name=shop")
        cluster.nodes[0].start(NEW_BINARY, f"--http-listen={address}", *archive)
        cluster.nodes[0].wait_ready()
        wait_until(lambda: get(address, "/readyz")[0] == 200, "/readyz")
        for route in ("/livez", "/servez", "/", "/status.json"):
            assert get(address, route)[0] == 200, route
        # An empty queue has no series.
        cluster.cli(NEW_BINARY, "queue", "put", "mail", "value")
        wait_until(lambda: 'queue="mail"' in get(address, "/metrics")[1], "the queue's metrics")
        wait_until(lambda: "distkv_archive_lag_seconds" in get(address, "/metrics")[1], "the first copy to the archive")
        status, metrics = get(address, "/metrics")
        assert status == 200
    manual = (released("source") / "docs/monitoring.md").read_text()
    rows = re.findall(r"^\| (`.*?) \| (.*)", manual.split("### Node and cluster")[1].split("\n## ")[0], re.MULTILINE)
    listed = {name for names, meaning in rows if "With TLS" not in meaning for name in re.findall(r"\w+", names)}
    assert len(listed) > 30
    assert listed - set(re.findall(r"^# TYPE distkv_(\w+)", metrics, re.MULTILINE)) == set()
