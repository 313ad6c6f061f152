"""Requests to a service in an application server. Each one increments a counter, and returns its value.

A request for `/slow` first creates the file `slow` in the server's directory, and waits for two seconds.
"""

import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from processes import wait_until  # type: ignore[import-not-found]  # pytest.ini adds its directory


def get(address: str, path: str = "/") -> tuple[int, str]:
    """The status and the body. The status is 0 if the server does not take the request."""
    try:
        with closing(HTTPConnection(address, timeout=60)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
    except (ConnectionError, HTTPException):
        return 0, ""


class Load:
    """Continuous requests. An answer is the counter, and a word that identifies the process or deployment."""

    def __init__(self, address: str, pool: ThreadPoolExecutor) -> None:
        self.address, self.pool = address, pool
        self.counts: list[int] = []
        self.instances: set[str] = set()
        self.stopped = threading.Event()
        self.clients = [pool.submit(self._run) for _ in range(4)]

    def _run(self) -> None:
        while not self.stopped.wait(0.02):
            status, body = get(self.address)
            # The others come from a server without the application. An exception in it would be 500.
            assert status in (200, 0, 404, 503), body
            if status == 200:
                count, instance = body.split()
                self.counts.append(int(count))
                self.instances.add(instance)

    def await_instances(self, count: int) -> None:
        def enough() -> bool:
            for client in self.clients:
                if client.done():
                    client.result()
            return len(self.instances) >= count

        wait_until(enough, f"answers from {count} instances")

    def start_slow_request(self, directory: Path) -> Future[tuple[int, str]]:
        request = self.pool.submit(get, self.address, "/slow")
        wait_until((directory / "slow").exists, "the slow request")
        return request


@contextmanager
def under_load(address: str) -> Iterator[Load]:
    with ThreadPoolExecutor(5) as pool:
        load = Load(address, pool)
        try:
            yield load
        finally:
            load.stopped.set()
        for client in load.clients:
            client.result()
    assert len(set(load.counts)) == len(load.counts) > 0, "an increment was lost"
