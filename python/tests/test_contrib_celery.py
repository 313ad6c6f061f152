"""Celery's broker and backend without workers. `make test-frameworks` runs workers, and Celery's and kombu's tests."""

import json
import pickle
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import distkv
import kombu
import pytest
from celery import Celery, exceptions
from celery.app.task import Context
from celery.worker.consumer import Connection as ConnectionStep
from distkv.contrib import _breaker, _namespace
from distkv.contrib.celery import _messages, _outage, _routes, _secrets
from distkv.contrib.celery._background import Outbox
from distkv.contrib.celery._chords import Chord
from distkv.contrib.celery._store import Store


def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.fixture(scope="module")
def url(node):
    url = f"distkv://{node.address}?timeout=30s"
    yield url
    until(lambda: not {"distkv-write", "distkv-consume"} & {thread.name for thread in threading.enumerate()})
    _namespace._clients.pop((url,)).close()


@pytest.fixture
def options():
    return {"key_prefix": uuid.uuid4().hex}


@pytest.fixture
def store(url, options):
    return Store(url, options)


@pytest.fixture
def connection(url, options):
    with kombu.Connection(url, transport_options=options) as connection:
        yield connection


@pytest.fixture
def app(url, options):
    with Celery(broker=url, backend=url, set_as_current=False) as app:
        app.conf.update(broker_transport_options=options, result_backend_transport_options=options)
        yield app


def consume(connection, *queues, **options):
    """Returns a function that waits for the next message."""
    received = []
    connection.Consumer(list(queues), connection.default_channel, on_message=received.append, **options).consume()

    def receive():
        connection.drain_events(timeout=60)
        return received.pop()

    return receive


def test_stored_format(app, db, options):
    prefix = options["key_prefix"]
    app.send_task("add", (1, 2), task_id="7", queue="a/b")
    app.backend.mark_as_done("7", 3)
    with db.queue(f"celery:{prefix}:a%2Fb").claim(0) as job:
        assert json.loads(job.value)["headers"]["id"] == "7"
    assert json.loads(db[f"celery/{prefix}/task/7"])["result"] == 3
    assert 86000 < db.ttl(f"celery/{prefix}/task/7").remaining <= 86400
    assert [json.loads(rows)[0][1:] for _, rows in db.scan(prefix=f"celery/{prefix}/exchange/")] == [[None, "a/b"]]


def test_prefixes_and_names_stay_apart(url):
    pairs = [("a", "b:c"), ("a:b", "c"), ("", "a:b:c"), ("a", "x" * 300), ("a", "x" * 301)]
    queues = [Store(url, {"global_keyprefix": prefix}).queue(name) for prefix, name in pairs]
    for queue in queues:
        queue.put("job")
    assert [queue.stats().ready for queue in queues] == [1] * 5


def test_banners_hide_the_token():
    url = "distkv://127.0.0.1:1,127.0.0.1:2?token=secret"
    with Celery(broker=url, backend=url, set_as_current=False) as app:
        assert app.connection().as_uri() == app.backend.as_uri() == "distkv://127.0.0.1:1,127.0.0.1:2"
        assert pickle.loads(pickle.dumps(app.backend)).url == url


def test_a_distant_eta_waits_in_the_store_and_is_purged(app, store):
    app.send_task("add", countdown=1000 * 365 * 86400)
    app.send_task("add", countdown=1)
    app.send_task("add", priority=9)
    assert [(it.ready, it.delayed) for it in store.stats("celery")] == [(0, 1), (1, 0), (0, 0), (0, 0), (1, 0)]
    assert (app.control.purge(), app.control.purge()) == (3, 0)


def test_scheduled_tasks_come_first_and_then_priorities(app, connection, store):
    for priority in (9, 99, 5, None, 6, 2, 3, "high"):
        app.send_task(str(priority), priority=priority)
    app.send_task("scheduled", countdown=11, priority=9)
    until(lambda: not any(stats.delayed for stats in store.stats("celery")))
    receive, names = consume(connection, kombu.Queue("celery"), prefetch_count=1), []
    for _ in range(9):
        names.append((message := receive()).headers["task"])
        message.ack()
    assert " ".join(names) == "scheduled None 2 high 5 3 6 9 99"


def test_reports_hide_tokens():
    url = "distkv://127.0.0.1:1,127.0.0.1:2?timeout=3&token=secret&cluster_name=a"
    with Celery(broker=url, backend=url, set_as_current=False) as app:
        app.conf.update(broker_transport_options={"token": "secret"}, others={"a": [url]})
        _secrets.redact_stats()
        step, worker = ConnectionStep(Mock()), Mock(connection=app.connection())
        report, info = app.bugreport(), str(step.info(worker))
        assert pickle.loads(pickle.dumps(worker.connection)).hostname == url
        assert ("secret" in report + info, "cluster_name=a" in report, "127.0.0.1:2" in info) == (False, True, True)


@pytest.mark.parametrize("options", [{}, {"token": "token", "secret": None}])
def test_ssl_without_tls_is_refused(app):
    app.conf.update(broker_use_ssl=True)
    with pytest.raises(exceptions.ImproperlyConfigured, match="without TLS"):
        app.send_task("task")


def test_ssl_accepts_tls_in_the_url():
    assert kombu.Connection("distkv://127.0.0.1:1?tls_dir=tls", ssl=True).transport.store.has_tls


def test_a_secret_is_passed_on_and_hidden():
    secret = "0123456789abcdef" * 4
    with distkv.Node(secret=secret) as node, Celery(broker=f"distkv://{node.address}", set_as_current=False) as app:
        app.conf.update(broker_transport_options={"secret": [secret]}, broker_use_ssl=True)
        app.send_task("task")
        assert node.client().count("_queues/")
        app.conf.update(other=f"distkv://a:1?secret={secret}&token={secret}")
        _secrets.redact_stats()
        assert secret not in app.bugreport() + str(ConnectionStep(Mock()).info(Mock(connection=app.connection())))


@pytest.mark.parametrize(
    ("settings", "is_quick"),
    [
        ({}, True),
        ({"task_publish_retry": False}, True),
        ({"task_publish_retry_policy": {"max_retries": 1}}, False),
        ({"broker_transport_options": {"timeout": 60}}, False),
    ],
)
def test_only_default_sends_skip_a_store_that_is_down(node, options, monkeypatch, settings, is_quick):
    calls = []

    def unavailable(*arguments, **_):
        calls.append(arguments)
        raise distkv.UnavailableError("down")

    monkeypatch.setattr(_outage, "_POLICY", _outage._POLICY._replace(grace=0))
    monkeypatch.setattr(_breaker, "_STALL_SECONDS", 600)
    with node.client() as client, Celery(broker=f"distkv://{options['key_prefix']}:1", set_as_current=False) as app:
        monkeypatch.setattr(Store, "client", client)
        monkeypatch.setattr(Store, "is_connected", lambda _: True)
        app.conf.update(settings)
        app.send_task("add")
        with monkeypatch.context() as outage:
            outage.setattr(_breaker._Probe, "_answers", lambda _: False)
            outage.setattr(_messages, "put", unavailable)
            for _ in range(2):
                with pytest.raises(kombu.exceptions.OperationalError):
                    app.send_task("add")
            assert (len(calls) == 1) == is_quick
        until(lambda: not _breaker._probes)
        app.send_task("add")


def test_a_busy_queue_starves_no_other_and_keeps_its_order(connection, store):
    for number in range(50):
        connection.Producer().publish(number, routing_key="busy")
    connection.Producer().publish("other", routing_key="other")
    receive, bodies = consume(connection, *map(kombu.Queue, ["empty", "busy", "other"]), prefetch_count=1), []
    for _ in range(51):
        bodies.append((message := receive()).payload)
        assert store.queue("busy").stats().claimed + store.queue("other").stats().claimed == 1
        message.ack()
    assert bodies.index("other") < 25
    assert [body for body in bodies if body != "other"] == list(range(50))


def test_closing_returns_messages_any_number_of_times(connection):
    connection.Producer().publish("body", routing_key="q")
    for attempt in range(8):
        with connection.clone() as other:
            assert consume(other, kombu.Queue("q"))().delivery_info["redelivered"] == (attempt > 0)


def test_a_message_that_was_only_prefetched_is_not_redelivered(connection, store):
    connection.Producer().publish("body", routing_key="q")
    with connection.clone() as other:
        consume(other, kombu.Queue("q"))
        until(lambda: store.queue("q").stats().claimed)
    assert not consume(connection, kombu.Queue("q"))().delivery_info["redelivered"]


@pytest.mark.parametrize("value", [b"", b"\xff", b"[]", b'{"properties": 1}', b"[" * 100_000], ids=len)
def test_a_job_that_is_no_message_is_kept_and_logged(connection, store, caplog, value):
    job = store.queue("q").put(value)
    connection.Producer().publish("body", routing_key="q")
    assert consume(connection, kombu.Queue("q"))().payload == "body"
    assert (store.queue("q").stats().delayed, job in caplog.text) == (1, True)


def test_a_permanent_error_reaches_the_program(url):
    connection = kombu.Connection(url, transport_options={"claim_ttl": "1ms"})
    with connection, pytest.raises(distkv.InvalidArgumentError):
        consume(connection, kombu.Queue("q"))()


def test_workers_with_one_name_each_get_only_new_commands(connection):
    exchange = kombu.Exchange("all", "fanout")
    queue = kombu.Queue("same.pidbox", exchange, auto_delete=True)
    first = consume(connection, queue)
    connection.Producer().publish("early", exchange=exchange)
    with connection.clone() as other:
        second = consume(other, queue)
        connection.Producer().publish("late", exchange=exchange)
        assert [first().payload, first().payload, second().payload] == ["early", "late", "late"]


@pytest.mark.parametrize("kind", ["topic", "fanout"])
def test_a_producer_need_not_know_the_type_of_an_exchange(connection, store, kind):
    kombu.Queue("q", kombu.Exchange("e", kind), "feed.#")(connection).declare()
    with connection.clone() as other:
        other.Producer().publish("body", exchange="e", routing_key="feed.x", headers={"task": "add"})
    assert store.queue("q").stats().ready == 1


def test_a_task_without_a_route_raises(app, connection, store):
    kombu.Queue("q", exchange := kombu.Exchange("e", "direct"), "feed.#")(connection).declare()
    with pytest.raises(distkv.NotFoundError, match=r"no queue is bound to exchange 'e' for routing key 'feed\.x'"):
        app.send_task("add", exchange=exchange, routing_key="feed.x")
    assert store.queue("q").stats().ready == 0


def test_a_nested_chord_needs_no_stored_results(app, connection):
    header = [app.AsyncResult("a"), app.GroupResult("inner", [app.AsyncResult("b"), app.AsyncResult("c")])]
    app.backend.apply_chord(("g", header), body := app.signature("body"))
    app.backend.set_chord_size("g", 3)
    for task in "cab":
        app.backend.on_chord_part_return(Context(id=task, group="g", chord=body), "SUCCESS", task)
    assert consume(connection, kombu.Queue("celery"))().payload[0] == [["a", ["b", "c"]]]


def test_only_unused_temporary_queues_are_removed(connection, store, monkeypatch):
    monkeypatch.setattr(_routes, "UNUSED_SECONDS", 0.2)
    exchange = kombu.Exchange("events", "topic")
    for name, temporary in ("unused", True), ("durable", True), ("durable", False):
        kombu.Queue(name, exchange, "#", auto_delete=temporary)(connection).declare()
    receive = consume(connection, kombu.Queue("used", exchange, "last", auto_delete=True, expires=60))
    store.client.delete(store.path("used", "used"))
    store.queue("unused").put("left")

    def removed():
        connection.Producer().publish("event", exchange=exchange, routing_key="a")
        return store.path("temporary", "unused") not in store.client

    until(removed)
    until(lambda: {row.queue for row in _routes.Routes(store).table("events")} == {"durable", "used"})
    connection.Producer().publish("last", exchange=exchange, routing_key="last")
    assert (receive().payload, store.queue("unused").stats().ready) == ("last", 0)
    assert store.queue("durable").stats().ready


def test_waiting_sees_each_state_and_success_is_final(app):
    backend, seen = app.backend, []
    with pytest.raises(exceptions.TimeoutError):
        app.AsyncResult("7").get(0.05)

    def advance(meta):
        seen.append(meta["result"])
        backend.store_result("7", len(seen), "PROGRESS" if len(seen) < 3 else "SUCCESS")

    backend.store_result("7", 0, "PROGRESS")
    assert (app.AsyncResult("7").get(60, on_message=advance), seen) == (3, [0, 1, 2, 3])
    assert app.AsyncResult("7").result == 3


def test_a_group_may_exceed_one_request(app):
    values = ["x" * (6 << 20)] * 6 + list(range(600))
    for number, value in enumerate(values):
        app.backend.mark_as_done(str(number), value)
    assert app.GroupResult("g", [app.AsyncResult(str(number)) for number in range(len(values))]).get(60) == values


def test_one_task_of_a_chord_sends_the_body_whatever_is_repeated(store):
    chord, tasks = Chord(store, "g", 600), [str(number) for number in range(8)]
    chord.grow()
    chord.set_size(7)
    chord.report("0", "failed", False)
    assert [chord.report("0", "0") for _ in range(9)] == [None] * 9
    with ThreadPoolExecutor(8) as pool:
        (sender,) = [task for task, parts in zip(tasks, pool.map(chord.report, tasks, tasks), strict=True) if parts]
    assert [task for task in tasks if chord.report(task, "failed", False)] == [sender]
    assert chord.report(sender, "failed", False) == [task.encode() for task in tasks]
    chord.delete()
    assert store.client.count(store.prefix) == 0
    assert not any(chord.report(task, task) for task in tasks)


@pytest.fixture
def unavailable():
    return Mock(side_effect=distkv.UnavailableError("no quorum"))


def test_a_closed_outbox_stops_retrying(unavailable):
    outbox, later = Outbox(), Mock()
    outbox.submit(unavailable)
    outbox.submit(later)
    outbox.close()
    until(lambda: not outbox._running)
    later.assert_not_called()


def test_a_producer_of_a_chord_does_not_wait_for_an_outage_to_end(app, unavailable, monkeypatch):
    monkeypatch.setattr(Chord, "set_size", unavailable)
    with pytest.raises(distkv.UnavailableError):
        app.backend.set_chord_size("g", 1)
    unavailable.assert_called_once()
