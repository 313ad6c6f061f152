"""kombu's transport. A connection has no socket of its own: all share the process's client."""

import os
from typing import Any

from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError
from kombu.transport import virtual

import distkv

from ._channel import Channel, Declared
from ._inbox import Inbox
from ._outage import Guard
from ._routes import Routes
from ._store import TRANSIENT, Store, shown


class Transport(virtual.Transport):
    """The broker for `distkv://` URLs."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "distkv"
    implements = virtual.Transport.implements.extend(
        asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"])
    )
    # A declaration conflicts only if others have changed the same exchange for its whole timeout.
    connection_errors: tuple[Any, ...] = (*virtual.Transport.connection_errors, *TRANSIENT, distkv.ConflictError)
    # kombu wraps the failure of a producer's first connection, which the retry policy must cover too.
    recoverable_connection_errors = (*connection_errors, OperationalError)

    def __init__(self, client: Any, **keywords: Any) -> None:
        super().__init__(client, **keywords)  # type: ignore[no-untyped-call]
        self.store = Store(client.hostname, client.transport_options)
        if client.ssl and not self.store.has_tls:
            raise ImproperlyConfigured(
                "broker_use_ssl is set, but distkv would connect without TLS; "
                "set secret_file or tls_dir in the URL or in broker_transport_options, or remove broker_use_ssl"
            )
        self.routes = Routes(self.store)
        self.guarded = Guard(self.store, client)
        self.declared: dict[str, Declared] = {}
        self._inboxes = {os.getpid(): Inbox()}

    @property
    def inbox(self) -> Inbox:
        """This process's deliveries. A forked child must not touch its parent's event loop."""
        return self._inboxes.get(os.getpid()) or self._inboxes.setdefault(os.getpid(), Inbox())

    def establish_connection(self) -> Any:
        # Health checks rely on this failing during an outage.
        self.guarded(lambda: self.store.client.get(self.store.prefix))
        return super().establish_connection()  # type: ignore[no-untyped-call]

    def close_connection(self, connection: Any) -> None:
        try:
            super().close_connection(connection)  # type: ignore[no-untyped-call]
        finally:
            self.inbox.detach()

    def drain_events(self, connection: Any, timeout: float | None = None, **_: Any) -> None:
        if not self.inbox.run_one(timeout):
            raise TimeoutError("no message arrived in time")

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self.inbox.attach(loop)

    def unregister_from_event_loop(self, connection: Any, loop: Any) -> None:
        self.inbox.detach()

    def driver_version(self) -> str:
        return distkv.__version__

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return shown(uri, include_password)
