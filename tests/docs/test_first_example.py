"""The README's first example works as written. Only the bucket in its URL is replaced, by a directory."""

import os
import re
import subprocess
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import distkv
import pytest
from nodes import free_address
from processes import TIMEOUT, run, run_unchecked, spawn, wait_until

HERE = Path(__file__).resolve().parent
DOCS = HERE.parents[1] / "docs"
SERVICE_GUIDE = (DOCS / "embedding.md").read_text()
README = (HERE.parents[1] / "README.md").read_text()
EXAMPLE = re.search(r"^```python\n(.*?)^```", README, re.DOTALL | re.MULTILINE)[1]
LAPTOP, PRODUCTION = re.findall(r"^export STORE_URL='?([^\s']+)", README, re.MULTILINE)
NAMESPACES = ["unshare", "--map-root-user", "--net", "--mount"]


@pytest.fixture(autouse=True)
def example(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STORE_URL", raising=False)
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin")
    Path("example.py").write_text(EXAMPLE)


def test_it_runs_twice_on_a_directory():
    revisions = []
    for _ in range(2):
        done = run_unchecked(sys.executable, "example.py", env={"STORE_URL": LAPTOP})
        assert (done.returncode, done.stdout, done.stderr) == (0, "b'on'\n", "")
        with distkv.connect(LAPTOP) as db:
            revisions.append(db.get_entry("flags/checkout").revision)
    assert revisions[0] < revisions[1]


def test_the_manual_has_the_same_example():
    for page in "embedding.md", "python.md":
        assert EXAMPLE.splitlines()[3] in (DOCS / page).read_text()
    assert PRODUCTION in SERVICE_GUIDE


def test_the_service_of_the_guide_counts_visits():
    Path("shop.py").write_text(re.search(r"^```python\n(.*?)^```", SERVICE_GUIDE, re.DOTALL | re.MULTILINE)[1])
    location, command = re.search(r"`STORE_URL=(\S+) (gunicorn [^`]*)`", SERVICE_GUIDE).groups()
    address = free_address()
    options = [f"--bind={address}", "--no-control-socket"]

    def get(path):
        with suppress(ConnectionError), closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read()
        return None

    with spawn(sys.executable, "-m", *command.split(), *options, env={"STORE_URL": location}):
        wait_until(lambda: get("/started") == b"", "the service to start")
        assert [get("/") for _ in range(3)] == [b"1\n", b"2\n", b"3\n"]


@pytest.mark.parametrize(
    ("scenario", "server"),
    [
        ("deploy_and_scale_to_zero", "gunicorn"),
        ("deploy_and_scale_to_zero", "uvicorn"),
        ("adopt_and_rotate", "gunicorn"),
        ("list_hosts_and_secondary_addresses", "gunicorn"),
    ],
)
def test_its_instances_are_a_cluster(scenario, server, tmp_path):
    if run_unchecked(*NAMESPACES, "ip", "link", "add", "name", "hub", "type", "bridge").returncode:
        pytest.skip("namespaces: this user cannot create a network in a namespace")
    url = re.sub(r"s3://[^&]*", str(tmp_path / "archive"), PRODUCTION)
    create = re.search(r"`distkv (archive create [^`]*)`", SERVICE_GUIDE)[1]
    run(sys.executable, "-m", "distkv", *re.sub(r"s3://\S*", str(tmp_path / "archive"), create).split())
    # A file, because the pods would keep a pipe open.
    with (
        Path("scenario.log").open("w") as log,
        spawn(
            *NAMESPACES, sys.executable, HERE / "pods.py", scenario, server, url, stdout=log, stderr=subprocess.STDOUT
        ) as process,
    ):
        status = process.wait(600)
    print(Path("scenario.log").read_text())
    assert status == 0, run("tail", "-n", "20", *sorted(tmp_path.glob("pod*.log"))[-5:])


def test_the_first_server_of_the_guide_creates_no_cluster_by_itself():
    setup = re.search(r"^```sh\n(.*?)^for n in", (DOCS / "operations.md").read_text(), re.DOTALL | re.MULTILINE)[1]
    script = f'distkv() {{ {sys.executable} -m distkv "$@"; }}\n{setup}DISTKV_START_TIMEOUT=1 start 1; wait $!'
    done = run_unchecked("bash", "-c", script.replace("127.0.0.1", free_address().partition(":")[0]))
    assert done.returncode == 1
    assert "bootstrap needs every node" in Path("node1.log").read_text()
