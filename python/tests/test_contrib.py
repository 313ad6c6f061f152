"""The cache and rate limit adapters. `make test-frameworks` runs the frameworks' own tests on them."""

import asyncio
import struct
import time
import types
from concurrent.futures import ThreadPoolExecutor

import distkv
import flask
import flask_caching
import flask_limiter
import limits
import pytest
from conftest import succeeded
from distkv.contrib import cachelib, django
from distkv.contrib.limits import Storage
from django.core.exceptions import ImproperlyConfigured


@pytest.fixture(autouse=True)
def empty(db):
    db.clear()


def test_importing_distkv_imports_no_framework(run):
    loaded = succeeded(run("import distkv, distkv.contrib, sys; print(*sys.modules)")).split()
    assert not {"django", "cachelib", "flask", "limits", "langgraph", "celery", "kombu"} & set(loaded)


def test_threads_and_forked_children_share_one_client(run, tmp_path):
    program = """
        import os, sys, warnings
        from concurrent.futures import ThreadPoolExecutor
        from distkv.contrib.cachelib import Cache
        caches = [Cache(sys.argv[1], timeout=60) for _ in range(8)]
        assert not os.listdir(sys.argv[1])
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda cache: cache.inc("n"), caches))
        warnings.simplefilter("ignore", DeprecationWarning)
        if os.fork() == 0:
            os._exit(caches[0].inc("n"))
        os.wait()
        print(len({cache._store.client for cache in caches}), caches[0].get("n"))
    """
    assert succeeded(run(program, str(tmp_path))) == "1 9"


def test_keys_and_prefixes_never_collide(db):
    keys = ["", "/", "%2F", "b/c", "c", "\udc80", "x" * 20_000, "x" * 20_001]
    caches = {prefix: cachelib.Cache(db, key_prefix=prefix) for prefix in ("", "a", "a/b", "a%2Fb")}
    db["other"] = "stays"
    for prefix, cache in caches.items():
        cache.set_many({key: (prefix, key) for key in keys})
    for prefix, cache in caches.items():
        assert cache.get_many(*keys) == [(prefix, key) for key in keys]
        cache.clear()
    assert list(db) == [b"other"]


def test_many_keys_may_exceed_the_limits_of_one_call(db):
    cache = django.Cache(db, {})
    values = {n: n for n in range(10_001)} | {f"large{n}": bytes(6 << 20) for n in range(3)}
    cache.set_many(values)
    assert cache.get_many([*values, "absent"]) == values
    cache.delete_many(values)
    assert len(db) == 0


def test_django_counters_are_exact_and_keep_their_timeout(db):
    cache = django.Cache(db, {"KEY_PREFIX": "site"})
    with pytest.raises(ValueError, match="not in the cache"):
        cache.incr("n")
    assert (cache.add("n", 0, 9000), cache.add("n", 5)) == (True, False)

    async def count():
        return await asyncio.gather(*(cache.aincr("n") for _ in range(20)))

    assert sorted(asyncio.run(count())) == list(range(1, 21))
    assert db.ttl("django/site/site:1:n").remaining > 8000
    assert cache.touch("n", float("inf"))
    cache.set("n", 1, timeout=0)
    assert "n" not in cache


def test_a_failed_read_keeps_the_session_and_its_report_hides_the_token(run):
    program = """
        import sys, distkv, django
        from django.conf import settings
        from django.views.debug import ExceptionReporter
        from distkv.contrib.django import SessionStore
        cache = {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": "no-port", "OPTIONS": {"token": sys.argv[1]}}
        settings.configure(CACHES={"default": cache}, SECRET_KEY="test")
        del cache
        django.setup()
        session = SessionStore("abcdefgh")
        try:
            session.load()
        except distkv.Error:
            print(session.session_key, sys.argv[1] in ExceptionReporter(None, *sys.exc_info()).get_traceback_html())
    """
    assert succeeded(run(program, "S3CRET")) == "abcdefgh False"


def test_django_settings_that_cannot_work_are_refused(db):
    with pytest.raises(ImproperlyConfigured, match="LOCATION"):
        django.Cache("", {}).get("key")
    cache = django.Cache(db, {"OPTIONS": {"MAX_ENTRIES": 5, "token": "secret"}})
    with pytest.raises(ImproperlyConfigured, match="evicts nothing") as raised:
        cache.get("key")
    assert "secret" not in repr([entry.locals for entry in raised.traceback[1:]])


@pytest.mark.parametrize("strategy", limits.strategies.STRATEGIES)
def test_concurrent_hits_get_exactly_the_limit(db, strategy):
    limiter, limit = limits.strategies.STRATEGIES[strategy](Storage(db)), limits.parse("10/hour")
    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(lambda _: limiter.hit(limit, "ada"), range(30))) == 10
    assert [db.ttl(key).remaining > 3000 for key in db] == [True]
    assert limiter.get_window_stats(limit, "ada").remaining == 0
    limiter.clear(limit, "ada")
    assert limiter.hit(limit, "ada", cost=10)


@pytest.mark.parametrize("strategy", ["moving-window", "sliding-window-counter"])
@pytest.mark.parametrize("error", [-9000, 9000])
def test_a_caller_with_a_wrong_clock_neither_resets_nor_prolongs_a_window(db, monkeypatch, strategy, error):
    limiter, limit = limits.strategies.STRATEGIES[strategy](Storage(db)), limits.parse("2/hour")
    assert limiter.hit(limit, "ada")
    with monkeypatch.context() as patch:
        patch.setattr(distkv.contrib.limits, "time", types.SimpleNamespace(time=lambda: time.time() + error))
        assert [limiter.hit(limit, "ada") for _ in range(2)] == [True, False]
        assert [limiter.hit(limit, "grace") for _ in range(2)] == [True, True]
    for name in "ada", "grace":
        assert not limiter.hit(limit, name)
        assert 3500 < limiter.get_window_stats(limit, name).reset_time - time.time() < 3601


@pytest.mark.parametrize("strategy", ["moving-window", "sliding-window-counter"])
def test_a_window_advances_while_the_callers_clock_stands_still(db, monkeypatch, strategy):
    monkeypatch.setattr(distkv.contrib.limits, "time", types.SimpleNamespace(time=lambda: 1e9))
    limiter, limit = limits.strategies.STRATEGIES[strategy](Storage(db)), limits.parse("1/second")
    started, admitted = time.monotonic(), 0
    while admitted < 3:
        assert time.monotonic() - started < 60
        admitted += limiter.hit(limit, "ada")
        time.sleep(0.02)
    assert time.monotonic() - started >= 1.99


def test_windows_of_earlier_versions_keep_their_hits(db):
    storage = Storage(db)
    db.put(storage._store.key("k") + b"/moving", struct.pack("<dq", time.time() - 5, 1), ttl=60)
    db.put(storage._store.key("k") + b"/sliding", struct.pack("<dqq", time.time() - 5, 0, 1), ttl=120)
    for acquire in storage.acquire_entry, storage.acquire_sliding_window_entry:
        assert [acquire("k", 2, 60) for _ in range(2)] == [True, False]


def test_a_failing_storage_reports_it(db):
    assert Storage(db).check()
    db.close()
    assert not Storage(db).check()
    with pytest.raises(limits.errors.StorageError):
        Storage(db, wrap_exceptions=True).incr("k", 60)


def test_flask_caches_and_limits_a_view(node, db, monkeypatch):
    # The adapters' clients stay open until exit, which other tests of this process would notice.
    monkeypatch.setattr(distkv.contrib._namespace, "_clients", clients := {})
    url, app, calls = f"distkv://{node.address}", flask.Flask(__name__), []
    app.config.update(CACHE_TYPE="distkv.contrib.flask_caching.Cache", CACHE_DISTKV_LOCATION=url)
    limiter = flask_limiter.Limiter(lambda: "ada", app=app, storage_uri=url)

    @app.get("/")
    @limiter.limit("2/hour")
    @flask_caching.Cache(app).cached()
    def view():
        calls.append(1)
        return "hello"

    assert [app.test_client().get("/").status_code for _ in range(3)] == [200, 200, 429]
    assert (len(calls), db.count("cachelib/"), db.count("limits/"), len(clients)) == (1, 1, 1, 1)
    clients.popitem()[1].close()
