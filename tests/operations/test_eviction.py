"""A size quota that evicts, and caches beside one that refuses."""

import json

import distkv
import pytest
from distkv.contrib import cachelib, django
from django.conf import settings
from processes import wait_until

VALUE = bytes(990)


def used(site):
    return site.json("quota", "list")["sizes"][0]["used_bytes"]


def test_only_the_prefix_is_evicted_also_after_a_restart(site):
    db = site.start(3).connect()
    site.cli("quota", "size", "shop/", "1")
    site.cli("quota", "size", "shop/", "100000", "--evict", "--keep", "shop/cart/")
    with db.lease(600) as lease:
        spared = [f"{prefix}{n:03}" for prefix in ("shop/cart/", "shop", "shop0") for n in range(200)]
        db.put_many(dict.fromkeys(spared, VALUE), ttl=600)
        db.put("shop/lease", VALUE, lease=lease)
        db.put_many({f"shop/a{n:04}": VALUE for n in range(1000)}, ttl=3600)
        db.put_many({f"shop/b{n:04}": VALUE for n in range(1000)})
        wait_until(lambda: db.count("shop/b") < 100, "the eviction")
        assert (db.count("shop/a"), "shop/lease" in db, all(db.get_many(spared).values())) == (0, True, True)
    assert db.count("shop/b") >= 80
    evicted = 2000 - db.count("shop/b")
    wait_until(lambda: sum(site.metric(it, "keys_evicted_total") for it in site.nodes) == evicted, "the metric")
    assert "quota" not in site.cli("health")
    site.assert_audited("SetEvictingQuota", "shop/cart/")

    for node in site.nodes:
        node.stop()
    for node in site.nodes:
        node.start(node.binary, *node.flags)
    site.cli("health", "--wait=120")
    site.cli("quota", "size", "shop/", "50000", "--evict")
    wait_until(lambda: db.count("shop/b") <= 50, "the eviction")
    (quota,) = site.json("quota", "list")["sizes"]
    assert (quota["evict"], quota["keep"], db.count("shop/cart/")) == (True, [{"prefix": "shop/cart/"}], 200)


@pytest.mark.parametrize("partitions", [1, 4])
def test_the_oldest_writes_go_first_whatever_their_expiry(site, partitions):
    site.add_node(partitions=partitions)
    db = site.start(0).connect()
    with db.lease(600) as lease:
        db.put("shop/leased", VALUE, lease=lease)
        db.put("shop/rewritten", VALUE)
        db.put_many({f"shop/permanent/{n:03}": VALUE for n in range(100)})
        db.put_many({f"shop/tomorrow/{n:03}": VALUE for n in range(800)}, ttl=86400)
        db.put_many({f"shop/page/{n:03}": VALUE for n in range(100)}, ttl=600)
        db.put("shop/rewritten", VALUE)
        site.cli("quota", "size", "shop/", "500000", "--evict")
        wait_until(lambda: db.count("shop/") < 450, "the eviction")
        assert "shop/leased" in db
    assert (db.count("shop/permanent/"), db.count("shop/page/"), "shop/rewritten" in db) == (0, 100, True)
    assert db.count("shop/tomorrow/") > 300


def test_many_keys_are_evicted_in_the_order_of_their_writes(site):
    site.add_node(partitions=1)
    db = site.start(0).connect()
    # They fill several pages and commands, and outnumber the buckets of the histogram.
    for batch in reversed(range(20)):
        db.put_many({f"shop/{batch:02}/{n:091}": "" for n in range(2000)})
    site.cli("quota", "size", "shop/", "1000000", "--evict")
    wait_until(lambda: used(site) is not None and used(site) <= 900_000, "the eviction")
    assert [db.count(f"shop/{batch:02}/") for batch in range(20)] == [2000] * 4 + [1090] + [0] * 15


def test_only_removing_a_quota_drops_its_exemptions(site):
    db = site.start(1).connect()

    def quota():
        (only,) = site.json("quota", "list")["sizes"]
        return only["limit_bytes"], only["evict"], {kept["prefix"] for kept in only["keep"]}

    exempt = {f"cachelib/shop/cart{n}/" for n in range(15)}
    site.cli("quota", "size", "cachelib/shop/", "1MiB", "--evict", *(f"--keep={prefix}" for prefix in exempt))
    assert cachelib.Cache(db, key_prefix="shop", max_size="2MiB").set("k", 1)
    exempt.add("cachelib/shop/session:")
    wait_until(lambda: quota() == (2 << 20, True, exempt), "the cache's size")

    site.cli("quota", "size", "cachelib/shop/", "3MiB", "--evict")
    for flags, cause in [((), "exemptions"), (("--evict", "--keep=cachelib/shop/cart99/"), "too many")]:
        refused = site.attempt("quota", "size", "cachelib/shop/", "4MiB", *flags)
        assert refused.returncode != 0
        assert cause in refused.stderr
    assert quota() == (3 << 20, True, exempt)
    table = site.cli("quota", "list")
    assert all(f'"{prefix}"' in table for prefix in exempt)

    site.cli("quota", "size", "cachelib/shop/", "off")
    site.cli("quota", "size", "cachelib/shop/", "4MiB", "--evict", "--keep=cachelib/shop/session:")
    assert quota() == (4 << 20, True, {"cachelib/shop/session:"})


def test_a_site_that_raises_its_version_keeps_the_operators_exemption(site):
    if not settings.configured:
        settings.configure()
    db = site.start(1).connect()
    site.cli("quota", "size", "django//", "1MiB", "--evict", "--keep=django//:1:cart")
    for version in range(1, 21):
        # A process sets each size once.
        cache = django.Cache(db, {"VERSION": version, "OPTIONS": {"max_size": (1 << 20) + version}})
        cache.set("k", 1)
    (quota,) = site.json("quota", "list")["sizes"]
    exempt = {kept["prefix"] for kept in quota["keep"]}
    assert quota["limit_bytes"] == (1 << 20) + 20
    assert {"django//:1:cart", "django//:20:django.contrib.sessions."} <= exempt


def test_a_key_group_gets_the_whole_quota(site):
    db = site.start(1).connect()
    db.colocate("shop/")
    site.cli("quota", "size", "shop/", "100000", "--evict")
    db.put_many({f"shop/g/{n:03}": VALUE for n in range(500)}, ttl=600)
    wait_until(lambda: used(site) == 90_000, "the eviction")


def test_locks_jobs_and_sessions_are_not_offered(site):
    site.start(1)
    for prefix, cause in [("", "locks and jobs"), ("_queues/", "locks and jobs"), ("django//", "sessions")]:
        assert cause in site.attempt("quota", "size", prefix, "1MiB", "--evict", "--allow-all").stderr
    assert site.json("quota", "list")["sizes"] == []


def test_max_size_needs_only_its_prefix_and_replaces_no_refusing_quota(site, caplog):
    site.start(1)
    site.cli("role", "add", "shop")
    site.cli("role", "grant", "shop", "readwrite", "cachelib/")
    site.cli("user", "add", "shop", "--role", "shop")
    db = site.connect(site.issue("client", "shop", "shop"))
    site.cli("quota", "size", "cachelib/b/", "1GiB")
    for name in "ab":
        assert cachelib.Cache(db, key_prefix=name, max_size="1MiB").set("k", 1)
    with pytest.raises(distkv.PermissionDeniedError):
        db._limit_cache("cachelib", 1, [])
    quotas = [(it["limit_bytes"], it["evict"]) for it in site.json("quota", "list")["sizes"]]
    assert (quotas, caplog.text.count("refuses writes")) == ([(1 << 20, True), (1 << 30, False)], 1)
    site.cli("quota", "size", "cachelib/a/", "2MiB", "--evict")


def test_a_refused_entry_is_dropped_with_its_older_value_and_top_names_the_quota(site, caplog):
    if not settings.configured:
        settings.configure()
    db = site.start(1).connect()
    cache, session = django.Cache(db, {"OPTIONS": {"fail_open": True}}), "django.contrib.sessions.cache1"
    copy = "django.contrib.sessions.cached_db1"
    cache.set_many(dict.fromkeys(["a", "b", "hits", "kept", session, copy], 1))
    site.cli("quota", "size", "django//", "0")
    cache.set("a", 2)
    assert (cache.set_many({"b": 2}), cache.add("kept", 2)) == (["b"], False)
    with pytest.raises(ValueError, match="not in the cache"):
        cache.incr("hits")
    for strict, key in [(cache, session), (cache, copy), (django.Cache(db, {}), "kept")]:
        with pytest.raises(distkv.TooLargeError):
            strict.set(key, 2)
    assert (cache.keys("*"), caplog.text.count("the cache is full")) == ([session, "kept"], 1)

    crawler = site.connect(site.add_user("crawler"), timeout=1)
    site.cli("quota", "rate", "crawler", "1")
    with pytest.raises(distkv.OverloadedError):
        for _ in range(3):
            crawler.get_many(map(str, range(1000)))
    top = json.loads(site.cli("top", "--for=0.1", "--json"))
    assert (top["refused_users"], top["refused_prefixes"]) == (["crawler"], [{"prefix": "django//"}])
    assert all(name in site.cli("top", "--for=0.1") for name in ("crawler", '"django//"'))
