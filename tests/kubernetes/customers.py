"""Writes to the shop all the time, and records what it has acknowledged."""

import itertools
import random
import threading
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from commands import log, wait_until
from namespace import Namespace

WEB_PORT = 8000
THREADS = 4
PAUSE_SECONDS = 0.2
# The Service leads to a dead machine for a while. Waiting long for that would starve the others of orders.
CONNECT_SECONDS = 0.5


def request(address: str, method: str, path: str, timeout: float = 60, connect_timeout: float = 60) -> str:
    with closing(HTTPConnection(address, WEB_PORT, timeout=connect_timeout)) as connection:
        connection.connect()
        connection.sock.settimeout(timeout)
        connection.request(method, path)
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(f"{method} {path} on {address}: {response.status}")
        return response.read().decode()


class Customers:
    """Places each order once, on a pod that the Service leads to. That is the choice which kube-proxy would make."""

    def __init__(self, namespace: Namespace) -> None:
        self._namespace = namespace
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self._acknowledged: dict[str, float] = {}
        self._failures = 0
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._order_until_stopped) for _ in range(THREADS)]
        for thread in self._threads:
            thread.start()

    def acknowledged(self) -> dict[str, float]:
        """The orders so far, each with the Unix time of its acknowledgement."""
        with self._lock:
            return dict(self._acknowledged)

    def wait_for_orders(self, count: int = 40) -> None:
        goal = len(self.acknowledged()) + count
        wait_until(lambda: len(self.acknowledged()) >= goal, f"{count} more orders")

    def missing_on(self, address: str) -> dict[str, float]:
        """The acknowledged orders that a pod does not list."""
        acknowledged = self.acknowledged()
        stored = set(request(address, "GET", "/orders").split())
        return {order: when for order, when in acknowledged.items() if order not in stored}

    def close(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()
        times = sorted(self.acknowledged().values())
        gap = max((later - earlier for earlier, later in itertools.pairwise(times)), default=0)
        log(f"{len(times)} orders were acknowledged and {self._failures} were not; the longest gap was {gap:.1f} s")

    def _order_until_stopped(self) -> None:
        while not self._stopping.wait(PAUSE_SECONDS):
            with self._lock:
                order = str(next(self._numbers))
            try:
                self._place(order)
            except (OSError, HTTPException):
                with self._lock:
                    self._failures += 1
            else:
                with self._lock:
                    self._acknowledged[order] = time.time()

    def _place(self, order: str) -> None:
        addresses = self._namespace.endpoints("shop")
        if not addresses:
            raise ConnectionError("no pod is ready")
        request(random.choice(addresses), "PUT", f"/orders/{order}", timeout=5, connect_timeout=CONNECT_SECONDS)
