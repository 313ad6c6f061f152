"""A Django site on three nodes caches many times its `max_size`, beside sessions and Celery tasks."""

import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import distkv
import pytest
from processes import spawn, wait_until

MAX_SIZE = 32 << 20
PAGE_BYTES = 128 << 10
# Each round caches `max_size`. The log alone grows for the first ten.
ROUNDS = 48
VISITORS = 8
PAGES = MAX_SIZE // PAGE_BYTES // VISITORS


class Visitor:
    def __init__(self, port):
        self.port, self.headers, self.orders = port, {}, []

    def get(self, path):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", path, headers=self.headers)
            response = connection.getresponse()
            body = response.read()
        assert response.status == 200, body
        if cookie := response.getheader("Set-Cookie"):
            self.headers["Cookie"] = cookie.partition(";")[0]
        return body

    def shop(self):
        self.orders.append(name := f"{id(self)}-{len(self.orders)}")
        assert int(self.get(f"/order?id={name}")) == len(self.orders), "the session was lost"
        for page in range(PAGES):
            assert len(self.get(f"/page?bytes={PAGE_BYTES}&q={name}-{page}")) == PAGE_BYTES


def disk_use(directory):
    size = 0
    for file in directory.rglob("*"):
        with suppress(FileNotFoundError):
            size += file.stat().st_blocks * 512
    return size


@pytest.mark.parametrize("cluster", ["three-nodes"], indirect=True)
def test_no_request_fails_and_the_disk_use_levels_off(cluster, location, tmp_path):
    options = {"cwd": tmp_path}
    options["env"] = {"LOCATION": location, "MAX_SIZE": MAX_SIZE, "PYTHONPATH": Path(__file__).parent, "HOME": tmp_path}
    with (
        ThreadPoolExecutor(VISITORS) as pool,
        socket.create_server(("127.0.0.1", 0)) as listener,
        spawn(sys.executable, "-m", "celery", "-q", "-A", "full_site:celery", "worker", "--pool=solo", **options),
        spawn(
            *(sys.executable, "-m", "gunicorn", "-w4", f"--bind=fd://{listener.fileno()}", "full_site:app"),
            pass_fds=[listener.fileno()],
            **options,
        ),
        distkv.connect(location) as db,
    ):
        visitors, sizes = [Visitor(listener.getsockname()[1]) for _ in range(VISITORS)], []
        for _ in range(ROUNDS):
            list(pool.map(Visitor.shop, visitors))
            sizes.append(max(disk_use(node.directory) for node in cluster.nodes) >> 20)
        print("MiB on the fullest node after each round:", sizes)
        third = ROUNDS // 3
        assert max(sizes[-third:]) - max(sizes[:-third]) < third * (MAX_SIZE >> 20) / 2, sizes

        pages = "django//:1:views.decorators.cache.cache_page"
        wait_until(lambda: db.count(pages) * PAGE_BYTES <= MAX_SIZE, "the last eviction")
        assert db.count(pages) * PAGE_BYTES > MAX_SIZE / 2
        orders, file = {name for visitor in visitors for name in visitor.orders}, tmp_path / "orders"
        wait_until(lambda: file.exists() and set(file.read_text().split()) == orders, "all tasks")
