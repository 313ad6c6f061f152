"""Caches with `fail_open` during an outage."""

import asyncio
import threading

import distkv
import flask
import flask_caching
import gevent
import pytest
from conftest import succeeded
from distkv.contrib import _breaker, cachelib, django
from django.conf import settings
from django.contrib.sessions.backends import cache as cache_sessions
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from instances import until

OUTAGE = (distkv.UnavailableError, distkv.TimeoutError)
OPTIONS = {"fail_open": True}


def probes():
    return [thread for thread in threading.enumerate() if thread.name == "distkv-probe"]


def start(service):
    return service.enter_context(distkv.Node(service.dir(0), listen=service.address(0), partitions=1))


@pytest.fixture
def down(service):
    """A client whose node has stopped."""
    node = start(service)
    with until(lambda: [distkv.connect(node.address, timeout=0.3)])[0] as client:
        node.close()
        yield client
    until(lambda: not probes())


def test_django_skips_the_store_until_it_is_back(down, service, caplog, monkeypatch):
    monkeypatch.setattr(_breaker, "_STALL_SECONDS", 600)
    assert django.Cache(down, {"OPTIONS": OPTIONS}).get("k", "default") == "default"
    cache = django.Cache(down, {"OPTIONS": OPTIONS})
    with monkeypatch.context() as patch:
        patch.setattr(cache._store, "key", lambda _: pytest.fail("the store was called"))
        cache.set("k", 1)
        cache.delete_many(iter("k"))
        assert [cache.add("k", 1), cache.touch("k"), cache.delete("k"), cache.has_key("k")] == [False] * 4
        assert (cache.get_many("k"), cache.set_many({"k": 1}), cache.get_or_set("k", 2)) == ({}, ["k"], 2)
        assert asyncio.run(cache.aset_many({"k": 1})) == ["k"]
        with pytest.raises(ValueError, match="not in the cache"):
            cache.incr("k")
    assert len(probes()) == 1
    with pytest.raises(OUTAGE):
        cache.clear()
    start(service)
    until(lambda: not probes())
    assert (caplog.text.count("is unavailable"), caplog.text.count("answers again")) == (1, 1)
    until(lambda: cache.set("k", 3) or cache.get("k") == 3)


def test_another_cluster_at_the_address_is_an_outage(down, service):
    service.enter_context(distkv.Node(listen=service.address(0), partitions=1, in_memory=True))
    with pytest.raises(distkv.WrongClusterError):
        until(lambda: down.get("k"))
    assert not cachelib.Cache(down, fail_open=True).set("k", 1)


def test_a_stalled_probe_does_not_keep_the_cache_off(down, service, monkeypatch):
    monkeypatch.setattr(_breaker._Probe, "_run", lambda *_: None)
    cache = cachelib.Cache(down, fail_open=True)
    assert not cache.set("k", 1)
    start(service)
    until(lambda: cache.set("k", 1))


def test_a_uwsgi_master_skips_the_store_without_a_thread(down, service, monkeypatch):
    after_fork = []
    monkeypatch.setattr(_breaker, "_STALL_SECONDS", 600)
    monkeypatch.setattr(_breaker._uwsgi, "forks_workers", lambda: True)
    monkeypatch.setattr(_breaker._uwsgi, "in_each_worker", after_fork.append)
    cache = cachelib.Cache(down, fail_open=True)
    assert not cache.set("k", 1)
    monkeypatch.setattr(cache._store, "key", lambda _: pytest.fail("the store was called"))
    assert not cache.set("k", 1)
    assert (len(after_fork), probes()) == (1, [])
    monkeypatch.undo()
    after_fork[0]()
    start(service)
    until(lambda: cache.set("k", 1))


def test_a_slow_first_connection_continues_in_the_background(db, own, monkeypatch):
    proceed = threading.Event()
    monkeypatch.setattr(_breaker, "_CONNECT_SECONDS", 0.1)
    monkeypatch.setattr(distkv, "connect", lambda _: proceed.wait(60) and db)
    cache = cachelib.Cache(own.decode(), fail_open=True)
    assert not cache.set("k", 1)
    proceed.set()
    until(lambda: cache.set("k", 1))


def test_a_call_that_a_deadline_interrupts_starts_a_probe(down, monkeypatch):
    def interrupted(_):
        raise gevent.Timeout

    cache = cachelib.Cache(down, fail_open=True)
    monkeypatch.setattr(_breaker, "_GRACE_SECONDS", 0)
    monkeypatch.setattr(cache._store, "get", interrupted)
    with pytest.raises(gevent.Timeout):
        cache.get("k")
    assert cache.get("k") is None


def test_flask_caching_reports_dropped_writes(down, monkeypatch):
    monkeypatch.setattr(_breaker, "_STALL_SECONDS", 600)
    config = {"CACHE_TYPE": "distkv.contrib.flask_caching.Cache", "CACHE_OPTIONS": OPTIONS}
    cache = flask_caching.Cache(flask.Flask(__name__), config=config | {"CACHE_DISTKV_LOCATION": down}).cache
    assert [cache.inc("k"), cache.get("k"), *cache.get_many("a", "b")] == [None] * 4
    assert [cache.set("k", 1), cache.add("k", 1), cache.delete("k"), cache.has("k")] == [False] * 4
    assert cache.set_many({"k": 1}) == cache.delete_many("k") == []
    with pytest.raises(distkv.UnavailableError, match="session store"):
        cache.get("session:1")


def test_sessions_never_fail_open(down):
    class Renamed(django.SessionStore):
        cache_key_prefix = "mine"

    if not settings.configured:
        settings.configure()
    cache = {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": down, "OPTIONS": OPTIONS}
    with override_settings(CACHES={"default": cache}):
        for call in (Renamed("a" * 32).load, cache_sessions.SessionStore("a" * 32).delete):
            with pytest.raises(OUTAGE):
                call()


def test_only_reading_a_cached_db_session_fails_open(service):
    node = start(service)
    with until(lambda: [distkv.connect(node.address, timeout=0.3)])[0] as client:
        cache = django.Cache(client, {"OPTIONS": OPTIONS})
        keys = read, saved, deleted = [f"django.contrib.sessions.cached_db{n}" for n in range(3)]
        client.put_many({f"django//:1:{key}": "old" for key in keys}, timeout=60)
        node.close()
        assert (read in cache, cache.get(read)) == (False, None)
        cache.set(read, "from the database")
        for call in (lambda: cache.set(saved, "changed"), lambda: cache.delete(deleted)):
            with pytest.raises(OUTAGE):
                call()
        start(service)
        until(lambda: not probes())
        assert list(client.scan(prefix="django//", keys_only=True, timeout=60)) == [f"django//:1:{read}".encode()]


def test_an_outdated_cached_db_session_is_deleted_without_fail_open(service):
    node = start(service)
    with until(lambda: [distkv.connect(node.address, timeout=0.3)])[0] as client:
        cache, key = django.Cache(client, {}), "django.contrib.sessions.cached_db1"
        client.put(f"django//:1:{key}", "old", timeout=60)
        node.close()
        with pytest.raises(OUTAGE):
            cache.set(key, "changed")
        assert cache.get(key) is None
        start(service)
        until(lambda: not probes())
        assert client.count("django//", timeout=60) == 0


def test_other_errors_are_raised(db):
    with pytest.raises(distkv.TooLargeError):
        cachelib.Cache(db, fail_open=True).set("k", bytes(9 << 20))
    with pytest.raises((TypeError, distkv.InvalidArgumentError), match="misspelt"):
        cachelib.Cache(f"distkv://{db.status().address}", fail_open=True, misspelt=1).get("k")
    with pytest.raises(TypeError, match="True or False"):
        cachelib.Cache(db, fail_open="false")
    with pytest.raises(ImproperlyConfigured, match="True or False"):
        django.Cache(db, {"OPTIONS": {"fail_open": "false"}}).get("k")


def test_a_process_can_start_fork_and_exit_during_an_outage(run, service):
    program = """
        import logging, os, sys, threading, warnings
        from distkv.contrib.cachelib import Cache
        logging.disable()
        sys.modules["distkv.contrib._breaker"]._CONNECT_SECONDS = 0.5
        warnings.simplefilter("ignore", DeprecationWarning)
        cache = Cache(f"distkv://{sys.argv[1]}", fail_open=True, timeout=0.2)
        print(cache.get("k"), flush=True)
        if os.fork() == 0:
            print(cache.get("k"), any(thread.name == "distkv-probe" for thread in threading.enumerate()))
        else:
            print(os.wait()[1])
    """
    assert succeeded(run(program, service.address(0))).split() == ["None", "None", "True", "0"]
