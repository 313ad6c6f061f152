"""The new Python adapters read and update what those of a release stored.

The adapters choose keys and encodings in pure Python, so the old ones run on the new extension module, without a build.
"""

import operator
import sys
import time
from collections.abc import Iterator
from datetime import date
from importlib import import_module
from types import ModuleType
from typing import Annotated, TypedDict

import distkv
import flask
import flask_caching
import limits
import ormsgpack
import pytest
from builds import Release, since
from celery import Celery
from celery.app.task import Context
from celery_apps import celery_app, take_task
from django.conf import settings
from django.test import override_settings
from kombu import Exchange, Queue
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

NEW = "distkv"
# Slashes and percent signs are escaped, and keys of more than 1,024 bytes are hashed.
PREFIX = "shop/100%"
VALUES = {"cart/1%2F": {"items": [1, 2]}, "ü": date(2020, 2, 29), "k" * 1024: b"\0\xff", "k" * 1025: "long", "n": 41}

with_celery = pytest.mark.parametrize("release", since("9a82615f"), indirect=True)


@pytest.fixture(scope="module", params=since("0ac056ba"))
def release(request: pytest.FixtureRequest) -> Release:
    return Release(request.param)


@pytest.fixture
def old(release: Release) -> str:
    """The name of a package that has the release's Python modules."""
    name = f"distkv_{release.commit}"
    if name not in sys.modules:
        sys.modules[name] = ModuleType(name)
        sys.modules[name].__path__ = [str(release.source / "python/distkv")]
        # The extension module raises the new package's errors.
        for module in ("_native", "_errors"):
            sys.modules[f"{name}.{module}"] = import_module(f"distkv.{module}")
    return name


@pytest.fixture
def client() -> Iterator[distkv.Client]:
    with distkv.Node(partitions=2) as node, node.client() as client:
        yield client


def adapters(old: str, name: str) -> list[ModuleType]:
    """The old and the new module of an adapter."""
    return [import_module(f"{package}.contrib.{name}") for package in (old, NEW)]


@pytest.mark.filterwarnings("ignore::django.core.cache.CacheKeyWarning")
@pytest.mark.parametrize("params", [{}, {"KEY_PREFIX": PREFIX, "VERSION": 2}], ids=["default", "prefix"])
def test_django_cache(old: str, client: distkv.Client, params: dict[str, object]) -> None:
    writer, reader = (module.Cache(client, params) for module in adapters(old, "django"))
    writer.set_many(VALUES)
    assert reader.get_many(VALUES) == VALUES
    assert reader.incr("n") == 42
    reader.clear()
    assert client.count() == 0


def test_django_session(old: str, client: distkv.Client) -> None:
    def using(module: ModuleType) -> override_settings:
        return override_settings(CACHES={"default": {"BACKEND": f"{module.__name__}.Cache", "LOCATION": client}})

    if not settings.configured:
        settings.configure()
    writer, reader = adapters(old, "django")
    with using(writer):
        session = writer.SessionStore()
        session["user"] = "ada"
        session.save()
    with using(reader):
        assert reader.SessionStore(session.session_key)["user"] == "ada"


@pytest.mark.parametrize("options", [{}, {"key_prefix": PREFIX}], ids=["default", "prefix"])
def test_cachelib(old: str, client: distkv.Client, options: dict[str, str]) -> None:
    writer, reader = (module.Cache(client, **options) for module in adapters(old, "cachelib"))
    writer.set_many(VALUES)
    writer.inc("hits", 5)
    assert reader.get_dict(*VALUES) == VALUES
    assert (reader.inc("n"), reader.inc("hits")) == (42, 6)
    reader.clear()
    assert client.count() == 0


@pytest.mark.parametrize("options", [{}, {"CACHE_KEY_PREFIX": PREFIX}], ids=["default", "prefix"])
def test_flask_caching(old: str, client: distkv.Client, options: dict[str, str]) -> None:
    def cache(module: ModuleType) -> flask_caching.Cache:
        config = {"CACHE_TYPE": f"{module.__name__}.Cache", "CACHE_DISTKV_LOCATION": client, **options}
        return flask_caching.Cache(flask.Flask(__name__), config=config)

    writer, reader = map(cache, adapters(old, "flask_caching"))
    writer.set_many(VALUES)
    assert reader.get_dict(*VALUES) == VALUES


@pytest.mark.parametrize("strategy", ["fixed-window", "moving-window", "sliding-window-counter"])
def test_limits(old: str, client: distkv.Client, strategy: str) -> None:
    limiter, limit = limits.strategies.STRATEGIES[strategy], limits.parse("5/hour")
    writer, reader = (limiter(module.Storage(client)) for module in adapters(old, "limits"))
    assert writer.hit(limit, "ada")
    assert writer.hit(limit, "ada", cost=3)
    stats = reader.get_window_stats(limit, "ada")
    assert stats.remaining == 1
    assert stats.reset_time == pytest.approx(time.time() + 3600, abs=600)
    assert [reader.hit(limit, "ada") for _ in range(2)] == [True, False]


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def test_langgraph_resumes_an_interrupted_run(old: str, client: distkv.Client) -> None:
    graph = StateGraph(State)
    graph.add_node("draft", lambda state: {"steps": ["drafted"]})
    graph.add_node("review", lambda state: {"steps": [interrupt("approve?")]})
    graph.add_edge(START, "draft")
    graph.add_edge("draft", "review")
    writer, reader = (module.DistkvSaver(client) for module in adapters(old, "langgraph"))
    config = {"configurable": {"thread_id": "order/100%"}}
    graph.compile(writer).invoke({"steps": ["asked"]}, config)
    history = list(writer.list(config))
    assert history[0].pending_writes
    assert list(reader.list(config)) == history
    resumed = graph.compile(reader).invoke(Command(resume="approved"), config)
    assert resumed == {"steps": ["asked", "drafted", "approved"]}


def test_langgraph_with_a_large_channel(old: str, client: distkv.Client) -> None:
    graph = StateGraph(State).add_node("step", lambda state: {}).add_edge(START, "step")
    older, newer = (module.DistkvSaver for module in adapters(old, "langgraph"))
    config, step = {"configurable": {"thread_id": "t"}}, "x" * 100_000
    savers = [older(client), newer(client, share_channels=False), older(client), newer(client), newer(client)]
    for count, saver in enumerate(savers, 1):
        assert graph.compile(saver).invoke({"steps": [step]}, config) == {"steps": [step] * count}
    if old.endswith("0ac056ba"):
        with pytest.raises(ormsgpack.MsgpackDecodeError):
            older(client).get_tuple(config)
    else:
        assert older(client).get_tuple(config) == newer(client).get_tuple(config)


@pytest.fixture(params=[{}, {"key_prefix": f"{PREFIX}:eu"}], ids=["default", "prefix"])
def apps(old: str, client: distkv.Client, request: pytest.FixtureRequest) -> Iterator[list[tuple[Celery, Celery]]]:
    """A writer and a reader in both orders, because both versions run during a deploy."""
    address = client.status().address
    with celery_app(old, address, **request.param) as older, celery_app(NEW, address, **request.param) as newer:
        yield [(older, newer), (newer, older)]


@with_celery
def test_celery_tasks_and_bindings(apps: list[tuple[Celery, Celery]]) -> None:
    for index, (writer, reader) in enumerate(apps):
        # A long name is hashed.
        for queue in ("celery", "mail/100%", "q" * 300):
            sent = writer.send_task("add", (2, date(2020, 2, 29)), queue=queue)
            assert take_task(reader, queue) == (sent.id, [2, date(2020, 2, 29)])
        exchange = Exchange(f"orders/{index}", "topic")
        with writer.connection() as connection:
            Queue("eu", exchange, "eu.*")(connection).declare()
        sent = reader.send_task("ship", exchange=exchange, routing_key="eu.at", declare=[exchange])
        assert take_task(writer, "eu") == (sent.id, [])


@with_celery
def test_celery_results(apps: list[tuple[Celery, Celery]]) -> None:
    for index, (writer, reader) in enumerate(apps):
        done, failed, group = (f"{name}/{index}" for name in ("done", "failed", "group"))
        writer.backend.mark_as_done(done, {"sum": 5})
        writer.backend.mark_as_failure(failed, KeyError("ada"))
        writer.GroupResult(group, [writer.AsyncResult(done), writer.AsyncResult(failed)]).save()
        results = reader.GroupResult.restore(group, app=reader)
        assert [(it.state, repr(it.result)) for it in results] == [
            ("SUCCESS", "{'sum': 5}"),
            ("FAILURE", "KeyError('ada')"),
        ]


@with_celery
def test_celery_completes_a_started_chord(apps: list[tuple[Celery, Celery]]) -> None:
    for writer, reader in apps:
        header = [writer.AsyncResult("0"), writer.GroupResult("nested", [writer.AsyncResult("1")])]
        body = writer.signature("total", task_id="body")
        writer.backend.apply_chord(("chord/1", header), body)
        writer.backend.set_chord_size("chord/1", 2)
        for index, app in enumerate((writer, reader)):
            request = Context(id=str(index), group="chord/1", group_index=index, chord=dict(body))
            app.backend.on_chord_part_return(request, "SUCCESS", 10 + index)
        assert take_task(reader) == ("body", [[10, [11]]])


def test_json_map(old: str, client: distkv.Client) -> None:
    values = {"a/ü%": {"name": "Zoë\n", "tags": [True, None, 1.5, 2**70]}, "n": 41}
    import_module(f"{old}._json_map").JsonMap(client, "users/").update(values)
    reader = distkv.JsonMap(client, "users/")
    assert dict(reader) == values
    assert reader.modify("n", lambda number: number + 1) == 42
