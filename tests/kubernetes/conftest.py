"""One cluster for all tests, and a namespace for each. `make test-kubernetes` provides the build and the tools."""

import os
import signal
from contextlib import closing
from pathlib import Path

import container_images
import pytest
from customers import Customers
from kubernetes_cluster import running_cluster
from namespace import Namespace
from prerequisites import obstacle
from shop_service import Shop

# One more than the Deployment needs, so that it can replace a pod on a dead machine.
WORKERS = 4


@pytest.fixture(scope="session")
def program():
    return Path("dist/bin/distkv").resolve(strict=True)


@pytest.fixture(scope="session")
def cluster(program, tmp_path_factory):
    if reason := obstacle():
        pytest.skip(reason)
    # Like Ctrl-C, these let the fixtures clean up.
    for number in signal.SIGHUP, signal.SIGTERM:
        signal.signal(number, signal.default_int_handler)
    directory = tmp_path_factory.mktemp("cluster")
    [wheel] = Path("dist/python").resolve().glob("*.whl")
    images = [
        container_images.build_sandbox(directory),
        container_images.build_server(directory, program),
        container_images.build_shop(directory, wheel),
    ]
    with pytest.MonkeyPatch.context() as patch:
        # Keeps the developer's own settings and proxies away from distkv and kubectl.
        for name in list(os.environ):
            if name.startswith(("DISTKV_", "KUBE")) or name.lower().endswith("_proxy"):
                patch.delenv(name)
        with running_cluster(directory, images) as running:
            yield running


@pytest.fixture
def namespace(cluster, request):
    cluster.reset_nodes()
    cluster.provide_workers(WORKERS)
    with closing(Namespace(cluster, request.node.name.removeprefix("test_").replace("_", "-"))) as created:
        yield created


@pytest.fixture
def shop(namespace, program):
    return Shop(namespace, program)


@pytest.fixture
def customers(namespace):
    with closing(Customers(namespace)) as started:
        yield started
