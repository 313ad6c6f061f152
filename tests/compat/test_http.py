"""New nodes serve a release's HTTP routes, and the metrics that its manual lists."""

import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from builds import NEW_BINARY, Release, since
from nodes import Cluster, free_address
from processes import TIMEOUT, wait_until


def get(address: str, route: str) -> tuple[int, str]:
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("GET", route)
        response = connection.getresponse()
        return response.status, response.read().decode()


@pytest.mark.parametrize("release", since("e09bf78"), indirect=True)
def test_routes_respond(release: Release, tmp_path: Path) -> None:
    address = free_address()
    with Cluster(tmp_path, 1) as cluster:
        cluster.nodes[0].start(NEW_BINARY, f"--http-listen={address}")
        cluster.nodes[0].wait_ready()
        wait_until(lambda: get(address, "/readyz")[0] == 200, "/readyz")
        assert get(address, "/livez")[0] == 200
        if release.commit in since("0ac056ba"):
            for route in ("/servez", "/", "/status.json"):
                assert get(address, route)[0] == 200, route
        if release.commit in since("9a82615f"):
            # An empty queue has no series.
            cluster.cli(NEW_BINARY, "queue", "put", "mail", "value")
            wait_until(lambda: 'queue="mail"' in get(address, "/metrics")[1], "the queue's metrics")
        status, metrics = get(address, "/metrics")
        assert status == 200
    manual = (release.source / "docs/monitoring.md").read_text()
    rows = re.findall(r"^\| (`.*?) \| (.*)", manual.split("### Node and cluster")[1].split("\n## ")[0], re.MULTILINE)
    listed = {name for names, meaning in rows if "With TLS" not in meaning for name in re.findall(r"\w+", names)}
    assert len(listed) > 30
    assert listed - set(re.findall(r"^# TYPE distkv_(\w+)", metrics, re.MULTILINE)) == set()
