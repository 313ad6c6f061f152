"""Stores and programs to test with."""

import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator

import distkv
import pytest
from instances import service  # noqa: F401 (a fixture)

Run = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def node() -> Iterator[distkv.Node]:
    """A cluster of one, in memory, with eight partitions. Tests that share it use keys of their own."""
    with distkv.Node(partitions=8) as node:
        yield node


@pytest.fixture
def db(node: distkv.Node) -> Iterator[distkv.Client]:
    """A client over that node."""
    with node.client() as client:
        yield client


@pytest.fixture
def halved() -> Iterator[distkv.Node]:
    """What is left of a cluster of two after one is gone: it answers, but no write gets a majority."""
    with distkv.Node(partitions=8) as left:
        right = distkv.Node(join=[left.address], in_memory=True)
        wait_until_shared(left)
        right.close()
        yield left


@pytest.fixture(scope="module")
def partly() -> Iterator[distkv.Client]:
    """What is left of a cluster that keeps one copy of everything after one of two nodes is gone: some
    partitions answer, the others do not. The keys `0` to `63` were put before."""
    with distkv.Node(replication_factor=1, partitions=8) as left, left.client() as client:
        right = distkv.Node(join=[left.address], in_memory=True)
        deadline = time.monotonic() + 60
        while not is_spread(ring := client.ring()):
            assert time.monotonic() < deadline, ring
            time.sleep(0.02)
        client.put_many({str(n): f"before {n}" for n in range(64)}, by_partition=True, timeout=30)
        right.close()
        yield client


def is_spread(ring: distkv.Ring) -> bool:
    """Whether a cluster of two has its replicas where they belong."""
    placed = all(load.replicas == load.target for load in ring.nodes)
    return len(ring.nodes) == 2 and placed and not ring.moves


@pytest.fixture(scope="module")
def opened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[distkv.Client]:
    """A store of eight partitions in a directory. Tests that share it use keys of their own."""
    with distkv.open(tmp_path_factory.mktemp("opened"), partitions=8) as db:
        yield db


@pytest.fixture(params=["embedded", "thin"])
def kv(request: pytest.FixtureRequest, opened: distkv.Client) -> Iterator[distkv.Client]:
    """That store, in this process and over the network."""
    if request.param == "embedded":
        yield opened
        return
    with distkv.connect(opened.status().address, timeout=30) as client:
        yield client


@pytest.fixture
def own(request: pytest.FixtureRequest) -> bytes:
    """What the keys of one test begin with."""
    return f"{request.node.name}/".encode()


def wait_until_shared(node: distkv.Node) -> None:
    """Waits until each partition has all the replicas that the cluster's nodes can give it."""
    deadline = time.monotonic() + 60
    while (status := node.status()).under_replicated or status.moves:
        assert time.monotonic() < deadline, status
        time.sleep(0.02)


@pytest.fixture
def run() -> Run:
    """Runs a Python program in a process of its own, to its end."""

    def run(program: str, *arguments: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-W", "error", "-c", textwrap.dedent(program), *arguments],
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    return run


def succeeded(done: subprocess.CompletedProcess[str]) -> str:
    """The output of a program that must have ended well and without a word of complaint."""
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()
