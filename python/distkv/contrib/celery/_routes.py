"""The bindings of exchanges, and the removal of temporary queues whose processes are gone.

`exchange/NAME` lists an exchange's bindings. `temporary/QUEUE` lists the exchanges of a temporary queue, which is in
use for as long as `used/QUEUE` has not expired.
"""

import json
import re
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

import distkv

from .._namespace import unescape
from ._store import TRANSIENT, Store

# A temporary queue outlasts its last use by at least this.
UNUSED_SECONDS = 60.0
# The longest that a cleanup delays its caller, apart from one slow call.
_CLEANUP_SECONDS = 0.5


class Binding(NamedTuple):
    """A row of a routing table. A direct exchange has no pattern, and a fanout an empty one."""

    routing_key: str
    pattern: str | None
    queue: str

    def matches(self, routing_key: str) -> bool:
        """Whether the queue gets a message with this key."""
        return routing_key == self.routing_key if self.pattern is None else bool(re.match(self.pattern, routing_key))


def _list(stored: bytes | None) -> list[Any]:
    return list(json.loads(stored or b"[]"))


class Routes:
    """The routing tables that all processes share."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._next_cleanup = 0.0

    def table(self, exchange: str) -> list[Binding]:
        """The bindings of an exchange."""
        return [Binding(*row) for row in _list(self._store.client.get(self._store.path("exchange", exchange)))]

    def declare(self, queue: str, bindings: Iterable[tuple[str, Binding]], lifetime: float | None) -> None:
        """Adds a queue's missing bindings. With a lifetime, it is removed unless it is declared again in time."""
        bindings = list(bindings)

        def declare(tx: distkv.Transaction) -> None:
            for exchange, binding in bindings:
                key = self._store.path("exchange", exchange)
                if list(binding) not in (rows := _list(tx.get(key))):
                    tx.put(key, json.dumps([*rows, binding]))
            key = self._store.path("temporary", queue)
            stored = tx.get(key)
            if lifetime is not None:
                tx.put(key, json.dumps(sorted({*_list(stored), *(exchange for exchange, _ in bindings)})))
                tx.put(self._store.path("used", queue), b"", ttl=max(lifetime, UNUSED_SECONDS))
            elif stored is not None:
                tx.delete(key)

        self._store.client.transact(declare)
        if lifetime is not None:
            self.clean_up()

    def unbind(self, queue: str, exchange: str, routing_key: str) -> None:
        """Removes a binding."""
        self._store.client.transact(lambda tx: self._unbind(tx, queue, exchange, routing_key))

    def unbind_all(self, queue: str) -> None:
        """Removes a queue's bindings, whichever process has added them."""
        prefix = self._store.path("exchange", "")
        for key, rows in self._store.client.scan(prefix=prefix):
            for row in _list(rows):
                if (binding := Binding(*row)).queue == queue:
                    self.unbind(queue, unescape(key.removeprefix(prefix)), binding.routing_key)

    def _unbind(self, tx: distkv.Transaction, queue: str, exchange: str, routing_key: str | None) -> None:
        key = self._store.path("exchange", exchange)
        rows = [Binding(*row) for row in _list(tx.get(key))]
        if kept := [row for row in rows if row.queue != queue or routing_key not in (None, row.routing_key)]:
            tx.put(key, json.dumps(kept))
        else:
            tx.delete(key)

    def clean_up(self) -> None:
        """Removes unused temporary queues, unless that was done recently. A later call continues after a failure."""
        if (now := time.monotonic()) < self._next_cleanup:
            return
        self._next_cleanup = now + UNUSED_SECONDS / 2
        client = self._store.client
        with suppress(*TRANSIENT, distkv.ConflictError):
            for queue in self._names("temporary") - self._names("used"):
                if client.transact(partial(self._unbind_unused, queue)):
                    self._store.purge(queue)
                    unused = distkv.Check.absent(self._store.path("used", queue))
                    client.commit([unused], [("delete", self._store.path("temporary", queue))])
                if time.monotonic() > now + _CLEANUP_SECONDS:
                    self._next_cleanup = 0.0
                    break

    def _names(self, kind: str) -> set[str]:
        prefix = self._store.path(kind, "")
        return {unescape(key.removeprefix(prefix)) for key in self._store.client.scan(prefix=prefix, keys_only=True)}

    def _unbind_unused(self, queue: str, tx: distkv.Transaction) -> bool:
        """Returns whether the queue can be emptied. That waits for producers that have already read its bindings."""
        key, used = self._store.path("temporary", queue), self._store.path("used", queue)
        if (stored := tx.get(key)) is None or tx.get(used) is not None:
            return False
        if not (exchanges := _list(stored)):
            return True
        for exchange in exchanges:
            self._unbind(tx, queue, exchange, None)
        tx.put(key, b"[]")
        tx.put(used, b"", ttl=UNUSED_SECONDS)
        return False
