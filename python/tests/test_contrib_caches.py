"""What the caches have beyond their frameworks' interfaces: `max_size`, fast counters and django-redis's methods."""

import gc
import pickle
import random
import time
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from hashlib import sha256
from uuid import uuid4

import distkv
import flask
import flask_caching
import pytest
from distkv.contrib import cachelib, django
from distkv.contrib._glob import Glob, quote
from django.conf import settings
from django.core.cache import caches
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from instances import until

PAGE = bytes(10_000)


@pytest.fixture
def name():
    return uuid4().hex


@pytest.fixture
def cache(db, name):
    return django.Cache(db, {"KEY_PREFIX": name})


def site(db, name, **cache):
    if not settings.configured:
        settings.configure()
    backend = {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": db, "KEY_PREFIX": name}
    default = backend | {"OPTIONS": {"max_size": "500KB"}} | cache
    return override_settings(CACHES={"default": default}, SESSION_ENGINE="distkv.contrib.django")


def test_django_evicts_the_oldest_writes_but_no_sessions_or_locks(db, name):
    with site(db, name):
        cache, sessions = caches["default"], [django.SessionStore() for _ in range(100)]
        for session in sessions:
            session.update({"cart": PAGE, "_session_expiry": 600})
            session.save()
        with cache.lock("import", timeout=600) as lock:
            cache.set("permanent", PAGE, None)
            cache.set_many({f"long{n}": PAGE for n in range(300)}, 86400)
            cache.set_many({f"short{n}": PAGE for n in range(3)}, 3600)
            until(lambda: len(cache.keys("long*")) < 50)
            assert lock.owned()
        assert cache.keys("long*")
        assert (len(cache.keys("short*")), cache.has_key("permanent")) == (3, False)
        assert all(django.SessionStore(it.session_key)["cart"] == PAGE for it in sessions)


def test_sessions_that_cannot_be_told_apart_are_an_error(db, name):
    def hashed(key, prefix, version):
        return sha256(key.encode()).hexdigest()

    with site(db, name, KEY_FUNCTION=hashed), pytest.raises(ImproperlyConfigured, match="SESSION_CACHE_ALIAS"):
        caches["default"].set("page", PAGE)
    with site(db, name, KEY_FUNCTION=hashed), pytest.raises(ImproperlyConfigured, match="SESSION_CACHE_ALIAS"):
        caches["default"].clear()


@pytest.mark.parametrize("empty", [django.Cache.clear, lambda cache: cache.delete_pattern("*")])
def test_emptying_the_cache_leaves_sessions_unless_they_are_named(db, name, empty):
    with site(db, name):
        cache, session = caches["default"], django.SessionStore()
        session.update({"user": "ada", "_session_expiry": 600})
        session.save()
        cache.set_many(dict.fromkeys(["page", "django.contrib.sessions.cached_db1"], 1))
        empty(cache)
        assert cache.keys("*") == [session.cache_key]
        assert django.SessionStore(session.session_key)["user"] == "ada"
        assert (cache.delete_pattern("django.contrib.sessions.*"), cache.keys("*")) == (1, [])


def test_the_copy_of_a_cached_db_session_is_short_lived(cache):
    for timeout in (None, 86400):
        cache.set("django.contrib.sessions.cached_db1", {}, timeout)
        assert 0 < cache.ttl("django.contrib.sessions.cached_db1") <= 300


def test_flask_caching_evicts_entries_without_a_timeout_but_no_sessions(db, name):
    app = flask.Flask(__name__)
    app.config["SESSION_KEY_PREFIX"] = "login/"
    config = {"CACHE_TYPE": "distkv.contrib.flask_caching.Cache", "CACHE_OPTIONS": {"max_size": 500_000}}
    cache = flask_caching.Cache(app, config=config | {"CACHE_DISTKV_LOCATION": db, "CACHE_KEY_PREFIX": name}).cache
    cache.set_many({"session:1": PAGE, "login/1": PAGE}, 600)
    for n in reversed(range(300)):
        cache.set(f"page{n:03}", PAGE, 0)
    until(lambda: db.count(f"cachelib/{name}/page") < 50)
    assert [cache.has(key) for key in ("session:1", "login/1", "page000", "page299")] == [True, True, True, False]


@pytest.mark.parametrize("size", [0, -1, True, 300, 1e9, "large", "-1MiB", 2**64])
def test_a_wrong_max_size_is_an_error(db, size):
    with pytest.raises(ValueError, match="256MiB"):
        cachelib.Cache(db, max_size=size)
    with pytest.raises(ImproperlyConfigured, match="256MiB"):
        django.Cache(db, {"OPTIONS": {"max_size": size}}).get("k")


def test_a_refused_quota_gets_one_warning_and_the_cache_still_works(db, name, caplog, monkeypatch):
    def refuse(*_):
        raise distkv.UnavailableError("no quorum")

    monkeypatch.setattr(distkv.Client, "_limit_cache", refuse)
    cache = cachelib.Cache(db, key_prefix=name, max_size="1MiB")
    assert [cache.inc("hits"), cache.inc("hits"), cache.set("k", 1)] == [1, 2, True]
    assert caplog.text.count("cannot set the cache's max_size") == 1


def test_concurrent_increments_need_no_transaction_and_keep_the_timeout(cache, monkeypatch):
    cache.set("hits", -100, 600)
    monkeypatch.setattr(cache._store, "modify", lambda *_: pytest.fail("a transaction"))
    with ThreadPoolExecutor(32) as pool:
        assert sorted(pool.map(cache.incr, ["hits"] * 500)) == list(range(-99, 401))
    assert (cache.get("hits"), cache.decr("hits", 400), 0 < cache.ttl("hits") <= 600) == (400, 0, True)
    with pytest.raises(ValueError, match="not in the cache"):
        cache.incr("absent")
    assert cache.keys("*") == ["hits"]


@pytest.mark.parametrize(("value", "delta"), [(41, 1), (1.5, 1), (1, 0.5), (True, 1), (2**63 - 1, 1), (2**70, -1)])
def test_any_number_is_incremented(db, cache, name, value, delta):
    db.put(f"django/{name}/{name}:1:old", pickle.dumps(value))
    cache.set("new", value)
    assert type(cache.get("new")) is type(value)
    for key in ("old", "new"):
        assert (cache.incr(key, delta), cache.incr(key, delta)) == (value + delta, value + 2 * delta)
        assert pickle.loads(db[f"django/{name}/{name}:1:{key}"]) == value + 2 * delta


def test_ttl(cache):
    cache.set("timed", 1, 600)
    cache.set("permanent", 1, None)
    assert (540 < cache.ttl("timed") <= 600, cache.ttl("permanent"), cache.ttl("timed", version=2)) == (True, None, 0)


@pytest.mark.filterwarnings("ignore::django.core.cache.CacheKeyWarning")
def test_keys_and_delete_pattern_stay_within_their_prefix_and_version(db, name):
    cache, other = (django.Cache(db, {"KEY_PREFIX": name + end}) for end in ("[*]/", "x"))
    keys = ["a/1", "a/2", "a/10", "a%2F", "b:é", "*"]
    for store, version in [(cache, 1), (cache, 2), (other, 1)]:
        store.set_many(dict.fromkeys(keys, 1), version=version)
    cache.set("a/" + "x" * 2000, 1)
    assert sorted(cache.keys("*")) == sorted(keys)
    assert [cache.keys(it) for it in ("a/?", "a/[^1]", r"\*", "*é")] == [["a/1", "a/2"], ["a/2"], ["*"], ["b:é"]]
    assert (cache.delete_pattern("a/*", itersize=10), cache.delete_pattern("b:é")) == (3, 1)
    assert not cache.has_key("a/" + "x" * 2000)
    assert [len(it) for it in (cache.keys("*"), cache.keys("*", 2), other.keys("*"))] == [2, 6, 6]
    assert cache.delete_pattern("*", prefix=name + "x") == 6


def test_patterns_agree_with_fnmatch_and_any_text_is_one():
    generator = random.Random(1)
    for _ in range(5000):
        pattern = "".join(
            generator.choices(["a", "b", "*", "?", "[ab]", "[^a]", "[a-c]", "."], k=generator.randrange(6))
        )
        text = "".join(generator.choices("abc.\n", k=generator.randrange(6)))
        assert Glob(pattern).matches(text) == fnmatchcase(text, pattern.replace("^", "!")), (pattern, text)
        noise = "".join(generator.choices("a[]^-\\*?&|~(", k=generator.randrange(8)))
        assert not Glob(noise).matches(text) or text.startswith(Glob(noise).prefix)
        assert (Glob(quote(noise)).prefix, Glob(quote(noise)).matches(noise)) == (noise, True)
    assert not Glob("*a" * 50 + "b").matches("a" * 1000)


def test_a_lock_excludes_others_until_its_release(cache):
    lock, other = cache.lock("job"), cache.lock("job", blocking_timeout=0.05)
    for _ in range(2):
        with lock:
            cache.clear()
            assert (lock.owned(), other.owned(), other.locked(), other.acquire()) == (True, False, True, False)
            with pytest.raises(distkv.ConflictError, match="held by another"), other:
                pass
            with ThreadPoolExecutor(1) as pool, pytest.raises(distkv.ConflictError, match="not held"):
                pool.submit(lock.release).result()
    assert (lock.owned(), lock.locked()) == (False, False)


def test_a_lock_ends_with_its_timeout_and_not_with_its_object(cache):
    assert cache.lock("daily", timeout=600).acquire(blocking=False)
    gc.collect()
    lock, started = cache.lock("short", timeout=600), time.monotonic()
    assert lock.acquire()
    assert lock.extend(60) and lock.reacquire() and lock.extend(0.2, replace_ttl=True)
    with cache.lock("short", blocking_timeout=60):
        assert time.monotonic() - started >= 0.2
        for call in (lock.reacquire, lock.release):
            with pytest.raises(distkv.ConflictError, match="expired"):
                call()
    assert not cache.lock("daily", blocking=False).acquire()
