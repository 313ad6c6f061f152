"""kombu's channel: declares queues, publishes, and tracks the messages that are not acknowledged yet."""

import os
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from kombu.entity import Exchange
from kombu.transport import base, virtual

import distkv

from . import _messages, _worker
from ._background import Acknowledger, Outbox
from ._consumer import BUFFERED, Consumer
from ._outage import Guard
from ._prefetch import Prefetch
from ._routes import Binding, Routes
from ._source import Source
from ._store import Store


@dataclass
class Declared:
    """What a connection has declared about a queue."""

    stored_name: str
    lifetime: float | None = None
    bindings: frozenset[tuple[str, Binding]] = frozenset()


@dataclass
class _PerProcess:
    """What a forked child must not inherit."""

    acknowledger: Acknowledger
    pid: int = field(default_factory=os.getpid)
    outbox: Outbox = field(default_factory=Outbox)
    prefetch: Prefetch = field(default_factory=Prefetch)
    consumers: dict[str, Consumer] = field(default_factory=dict)
    unacknowledged: dict[str, tuple[distkv.Job, Callable[[], None]]] = field(default_factory=dict)


class Channel(virtual.Channel):
    """Each message is a job, which stays claimed until it is acknowledged."""

    supports_fanout = True
    claim_ttl = 30.0
    from_transport_options = ("body_encoding", "claim_ttl")

    def __init__(self, connection: Any, **keywords: Any) -> None:
        self._store: Store = connection.store
        self._routes: Routes = connection.routes
        self._guarded: Guard = connection.guarded
        self._declared: dict[str, Declared] = connection.declared
        self._state = _PerProcess(Acknowledger(self._store))
        super().__init__(connection, **keywords)  # type: ignore[no-untyped-call]
        if isinstance(self.claim_ttl, int | float) and not self.claim_ttl >= 0.1:
            raise ValueError("claim_ttl must be at least 0.1 seconds")

    @property
    def _local(self) -> _PerProcess:
        if self._state.pid != os.getpid():
            self._state = _PerProcess(Acknowledger(self._store))
        return self._state

    def _stored_name(self, queue: str) -> str:
        return self._declared.get(queue, Declared(queue)).stored_name

    def _declare(self, declared: Declared) -> None:
        self._guarded(self._routes.declare, declared.stored_name, declared.bindings, declared.lifetime)

    def _source(self, queue: str) -> Source:
        return Source(self._store, self._stored_name(queue), partial(_messages.claim, self))

    def prepare_queue_arguments(self, arguments: dict[str, Any], **options: Any) -> Any:
        return base.to_rabbitmq_queue_arguments(arguments, **options)

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if not passive:
            declared = self._declared.setdefault(queue, Declared(queue))
            temporary = options.get("auto_delete") or options.get("exclusive")
            declared.lifetime = (options.get("arguments") or {}).get("x-expires", 0) / 1000 if temporary else None
            self._declare(declared)
        return super().queue_declare(queue, passive, **options)  # type: ignore[no-untyped-call]

    def queue_bind(
        self, queue: str, exchange: str | None = None, routing_key: str = "", arguments: Any = None, **_: Any
    ) -> None:
        exchange = exchange or "amq.direct"
        kind, declared = self.typeof(exchange), self._declared.setdefault(queue, Declared(queue))  # type: ignore[no-untyped-call]
        fanout = kind.type == "fanout"
        if fanout and queue.endswith(".pidbox") and declared.lifetime is not None and not declared.bindings:
            # Workers with the same name each get a command, and none gets those that its predecessor missed.
            declared.stored_name = f"{queue}.{uuid.uuid4().hex}"
        binding = Binding(*kind.prepare_bind(declared.stored_name, exchange, routing_key or "", arguments))
        declared.bindings |= {(exchange, binding._replace(pattern="") if fanout else binding)}
        self._declare(declared)

    def queue_unbind(
        self, queue: str, exchange: str | None = None, routing_key: str = "", arguments: Any = None, **_: Any
    ) -> None:
        removed = exchange or "amq.direct", routing_key or ""
        if declared := self._declared.get(queue):
            declared.bindings = frozenset(it for it in declared.bindings if (it[0], it[1].routing_key) != removed)
        self._routes.unbind(self._stored_name(queue), *removed)

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any) -> None:
        name = self._stored_name(queue)
        self._local.acknowledger.flush()
        stats = self._store.stats(name) if if_empty or if_unused else []
        if any(it.claimed or (if_empty and it.ready + it.delayed) for it in stats):
            return
        self._declared.pop(queue, None)
        self._routes.unbind_all(name)
        self._store.purge(name)

    def exchange_delete(self, exchange: str, if_unused: bool = False, nowait: bool = False) -> None:
        bindings = self._routes.table(exchange)
        if not (if_unused and bindings):
            for declared in self._declared.values():
                declared.bindings = frozenset(it for it in declared.bindings if it[0] != exchange)
            for binding in bindings:
                self._routes.unbind(binding.queue, exchange, binding.routing_key)
            self.state.exchanges.pop(exchange, None)

    def get_table(self, exchange: str) -> list[Binding]:
        if table := self._routes.table(exchange):
            self._routes.clean_up()
        return table

    def _size(self, queue: str) -> int:
        return sum(stats.ready for stats in self._guarded(self._store.stats, self._stored_name(queue)))

    def _purge(self, queue: str) -> int:
        return self._store.purge(self._stored_name(queue))

    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **_: Any) -> None:
        self._inplace_augment_message(message, exchange, routing_key)  # type: ignore[no-untyped-call]
        transient = message["properties"].get("delivery_mode") == Exchange.TRANSIENT_DELIVERY_MODE
        if transient and "task" not in message["headers"] and _worker.is_caller():
            self._local.outbox.submit(lambda: self._route(message, exchange, routing_key))
        else:
            self._guarded(self._route, message, exchange, routing_key)

    def _route(self, message: dict[str, Any], exchange: str, routing_key: str) -> None:
        queues = {routing_key}
        if exchange:
            # kombu would route by the exchange's type, which a connection that retries a task may not know.
            queues = {binding.queue for binding in self.get_table(exchange) if binding.matches(routing_key or "")}
        if not queues and "task" in (headers := message["headers"]):
            raise distkv.NotFoundError(
                f"task {headers['task']!r} was not sent, because no queue is bound to exchange {exchange!r} "
                f"for routing key {routing_key!r}; bind one, or correct the route"
            )
        for queue in queues:
            _messages.put(self._store, queue, message)

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        self._local.prefetch.set_limit(prefetch_count)

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str, **_: Any
    ) -> None:
        self.basic_cancel(consumer_tag)
        state, source = self._local, self._source(queue)
        prefetch = Prefetch(BUFFERED) if no_ack else state.prefetch

        def keep_queue() -> None:
            if (declared := self._declared.get(queue)) and declared.lifetime is not None:
                self._declare(declared)

        state.consumers[consumer_tag] = Consumer(
            queue,
            claim=source.claim,
            deliver=lambda job, message: callback(self._track(job, message, no_ack, prefetch.release)),
            keep_queue=keep_queue,
            prefetch=prefetch,
            inbox=self.connection.inbox,
            acknowledger=state.acknowledger,
        )

    def basic_cancel(self, consumer_tag: str) -> None:
        if consumer := self._local.consumers.pop(consumer_tag, None):
            consumer.cancel()

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        delivery = self._source(queue).claim(0)
        return delivery and self._track(*delivery, no_ack, lambda: None)

    def _track(self, job: distkv.Job, message: Any, no_ack: bool, done: Callable[[], None]) -> Any:
        job._delivered = True
        self._local.unacknowledged[message.delivery_tag] = job, done
        if no_ack:
            self.basic_ack(message.delivery_tag)
        return message

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        tags = list(self._local.unacknowledged) if multiple else []
        self._end(tags[: tags.index(delivery_tag) + 1] if delivery_tag in tags else [delivery_tag], requeue=False)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        self._end([delivery_tag], requeue)

    def basic_recover(self, requeue: bool = False) -> None:
        self._end(list(self._local.unacknowledged), requeue=True)

    def _end(self, tags: list[str], requeue: bool) -> None:
        state = self._local
        for tag in tags:
            if held := state.unacknowledged.pop(tag, None):
                state.acknowledger.submit(held[0], "retry" if requeue else "ack", held[1])
        # Without an event loop, a task may run next on this thread, and crash the process.
        if tags and (connection := self.connection) and not connection.inbox.has_event_loop:
            state.acknowledger.flush()

    def close(self) -> None:
        if not self.closed:
            for tag in list(self._local.consumers):
                self.basic_cancel(tag)
            self.basic_recover(requeue=True)
            self._local.acknowledger.flush(through_outage=True)
            self._local.outbox.close()
        super().close()  # type: ignore[no-untyped-call]
