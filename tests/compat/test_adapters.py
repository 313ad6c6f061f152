"""The Python adapters read and update what those of every release stored."""

import operator
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import date
from pathlib import Path
from typing import Annotated, TypedDict

import distkv
import flask
import flask_caching
import limits
import pytest
from builds import unpack
from celery import Celery
from celery.app.task import Context
from celery_apps import celery_app, take_task
from distkv.contrib import cachelib, django
from distkv.contrib.langgraph import DistkvSaver
from distkv.contrib.limits import Storage
from django.conf import settings
from django.test import override_settings
from kombu import Exchange
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

RELEASES = ["0ac056ba", "9a82615f", "076a40ae"]
# Slashes and percent signs are escaped, and keys of more than 1,024 bytes are hashed.
PREFIX = "shop/100%"
VALUES = {"cart/1%2F": {"items": [1, 2]}, "ü": date(2020, 2, 29), "k" * 1024: b"\0\xff", "k" * 1025: "long", "n": 41}
YEAR = 365 * 24 * 3600

Restore = Callable[[str], distkv.Client]

with_celery = pytest.mark.parametrize("restore", RELEASES[1:], indirect=True)


def crc32c(data: bytes, crc: int = 0) -> int:
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def redate(backup: Path) -> None:
    """Gives a backup the current date. A restore counts its age, and the fixtures have TTLs as short as a day."""
    distkv.verify_backup(backup)
    now = b'"created_ms":%d' % (time.time_ns() // 1_000_000)
    # The date keeps its length. docs/internals/format.md describes the frames and their checksums.
    data, count = re.subn(rb'"created_ms":\d{13}', now, backup.read_bytes(), count=1)
    assert count == 1
    output, frames = data[:16], data[16:]
    crc = crc32c(output)
    while frames:
        end = 5 + int.from_bytes(frames[1:5], "little")
        crc = crc32c(frames[:end], crc)
        output += frames[:end] + crc.to_bytes(4, "little")
        frames = frames[end + 4 :]
    backup.write_bytes(output)


@pytest.fixture(params=RELEASES)
def restore(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Restore]:
    """Opens the store that one of a release's adapters has filled."""
    unpack(f"adapters-{request.param}", tmp_path)
    with ExitStack() as cleanup:

        def open_store(name: str) -> distkv.Client:
            redate(tmp_path / f"{name}.backup")
            distkv.restore(tmp_path / f"{name}.backup", tmp_path / name)
            return cleanup.enter_context(distkv.open(tmp_path / name, disk_reserve=0))

        yield open_store


@pytest.mark.filterwarnings("ignore::django.core.cache.CacheKeyWarning")
def test_django_cache(restore: Restore) -> None:
    client = restore("django")
    for params in ({"KEY_PREFIX": PREFIX, "VERSION": 2}, {}):
        cache = django.Cache(client, params)
        assert cache.get_many(VALUES) == VALUES
        assert cache.incr("n") == 42
        cache.clear()
    assert client.count() == 0


def test_django_session(restore: Restore, tmp_path: Path) -> None:
    if not settings.configured:
        settings.configure()
    with override_settings(
        CACHES={"default": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": restore("session")}}
    ):
        assert django.SessionStore((tmp_path / "session-key").read_text())["user"] == "ada"


def test_cachelib(restore: Restore) -> None:
    client = restore("cachelib")
    for options in ({"key_prefix": PREFIX}, {}):
        cache = cachelib.Cache(client, **options)
        assert cache.get_dict(*VALUES) == VALUES
        assert (cache.inc("n"), cache.inc("hits")) == (42, 6)
        cache.clear()
    assert client.count() == 0


def test_flask_caching(restore: Restore) -> None:
    config = {"CACHE_TYPE": "distkv.contrib.flask_caching.Cache", "CACHE_DISTKV_LOCATION": restore("flask")}
    for options in ({"CACHE_KEY_PREFIX": PREFIX}, {}):
        assert flask_caching.Cache(flask.Flask(__name__), config=config | options).get_dict(*VALUES) == VALUES


def test_limits(restore: Restore) -> None:
    storage, limit = Storage(restore("limits")), limits.parse("5 per 40 years")
    for strategy in ("fixed-window", "moving-window", "sliding-window-counter"):
        limiter = limits.strategies.STRATEGIES[strategy](storage)
        stats = limiter.get_window_stats(limit, "ada")
        assert stats.remaining == 1, strategy
        assert stats.reset_time > time.time() + YEAR, strategy
        assert [limiter.hit(limit, "ada") for _ in range(2)] == [True, False], strategy


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def test_langgraph_resumes_an_interrupted_run(restore: Restore) -> None:
    graph = StateGraph(State)
    graph.add_node("draft", lambda state: {"steps": ["drafted"]})
    graph.add_node("review", lambda state: {"steps": [interrupt("approve?")]})
    graph.add_edge(START, "draft")
    graph.add_edge("draft", "review")
    saver, config = DistkvSaver(restore("langgraph")), {"configurable": {"thread_id": "order/100%"}}
    history = list(saver.list(config))
    assert [it.checkpoint["channel_values"].get("steps") for it in history] == [["asked", "drafted"], ["asked"], None]
    assert [value[0].value for _, _, value in history[0].pending_writes] == ["approve?"]
    resumed = graph.compile(saver).invoke(Command(resume="approved"), config)
    assert resumed == {"steps": ["asked", "drafted", "approved"]}


def test_langgraph_with_a_large_channel(restore: Restore) -> None:
    graph = StateGraph(State).add_node("step", lambda state: {}).add_edge(START, "step")
    compiled, step = graph.compile(DistkvSaver(restore("langgraph"))), "x" * 100_000
    for count in (3, 4):
        assert compiled.invoke({"steps": [step]}, {"configurable": {"thread_id": "large"}}) == {"steps": [step] * count}


@pytest.fixture
def apps(restore: Restore) -> Iterator[list[Celery]]:
    """Applications without and with a key prefix."""
    address = restore("celery").status().address
    with celery_app(address) as plain, celery_app(address, key_prefix=f"{PREFIX}:eu") as prefixed:
        yield [plain, prefixed]


@with_celery
def test_celery_tasks_and_bindings(apps: list[Celery]) -> None:
    for app in apps:
        # A long name is hashed.
        for index, queue in enumerate(("celery", "mail/100%", "q" * 300)):
            assert take_task(app, queue) == (f"task {index}", [2, date(2020, 2, 29)])
        exchange = Exchange("orders/1", "topic")
        sent = app.send_task("ship", exchange=exchange, routing_key="eu.at", declare=[exchange])
        assert take_task(app, "eu") == (sent.id, [])


@with_celery
def test_celery_results(apps: list[Celery]) -> None:
    for app in apps:
        assert [(it.state, repr(it.result)) for it in app.GroupResult.restore("group/1", app=app)] == [
            ("SUCCESS", "{'sum': 5}"),
            ("FAILURE", "KeyError('ada')"),
        ]


@with_celery
def test_celery_completes_a_started_chord(apps: list[Celery]) -> None:
    for app in apps:
        body = app.signature("total", task_id="body", queue="totals")
        request = Context(id="1", group="chord/1", group_index=1, chord=dict(body))
        app.backend.on_chord_part_return(request, "SUCCESS", 11)
        assert take_task(app, "totals") == ("body", [[10, [11]]])


def test_json_map(restore: Restore) -> None:
    users = distkv.JsonMap(restore("json-map"), "users/")
    assert dict(users) == {"a/ü%": {"name": "Zoë\n", "tags": [True, None, 1.5, 2**70]}, "n": 41}
    assert users.modify("n", lambda number: number + 1) == 42
