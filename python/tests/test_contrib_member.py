"""Adapters whose location makes the process a cluster member."""

import textwrap

import pytest
from conftest import succeeded
from distkv.contrib._member import is_member

PRELUDE = """
import logging, os, random, socket, sys, time, warnings
import distkv
from distkv.contrib.cachelib import Cache

def free_address():
    with socket.create_server((f"127.79.{random.randrange(256)}.{random.randrange(1, 255)}", 0)) as listener:
        return "%s:%d" % listener.getsockname()

def until(condition):
    deadline = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)

def serves():
    try:
        distkv.connect(address).close()
    except distkv.Error:
        return False
    return True

logged = []
logging.getLogger("distkv.usage").addFilter(logged.append)
address, peer = free_address(), free_address()
alone = f"distkv://{sys.argv[1]}/a?listen={address}"
pair = f"&join={address},{peer}&bootstrap_expect=2"
first, second = alone + pair, f"distkv://{sys.argv[1]}/b?listen={peer}{pair}"
"""
PATCHED = "from gevent import monkey; monkey.patch_all()"
threads_and_greenlets = pytest.mark.parametrize("setup", ["", PATCHED], ids=["threads", "gevent"])


@pytest.fixture
def play(run, tmp_path):
    return lambda program, setup="": succeeded(run(setup + PRELUDE + textwrap.dedent(program), str(tmp_path)))


def test_only_a_directory_with_network_settings_is_a_member():
    for location in "distkv:///d?listen=a:1", " DISTKV://../d?timeout=1&join=a:1", "distkv://~/d?ephemeral=true":
        assert is_member(location)
    for location in "/d", "distkv:///d?memory_limit=1GiB", "distkv:///join?zone=join", "distkv://a:1/?join=b:1", None:
        assert not is_member(location)


@pytest.mark.parametrize(
    "create",
    [
        "Cache(alone)",
        "import distkv.contrib.limits, limits; limits.storage.storage_from_string(alone)",
        "from distkv.contrib.langgraph import DistkvSaver; DistkvSaver(alone)",
        "import flask, flask_caching; flask_caching.Cache(flask.Flask('site'), "
        "config={'CACHE_TYPE': 'distkv.contrib.flask_caching.Cache', 'CACHE_DISTKV_LOCATION': alone})",
    ],
    ids=["cachelib", "limits", "langgraph", "flask"],
)
def test_a_member_starts_without_a_call(play, create):
    play(f"{create}; until(serves)")


@pytest.mark.parametrize("installed", [["distkv.contrib.django.MemberConfig"], []])
def test_django_starts_the_member_or_warns_once(play, installed):
    program = f"""
        import django
        from django.conf import settings
        from django.core.cache import caches
        from django.core.management import call_command
        settings.configure(
            INSTALLED_APPS={installed},
            CACHES=dict(default=dict(BACKEND="distkv.contrib.django.Cache", LOCATION=alone)),
        )
        django.setup()
        if settings.INSTALLED_APPS:
            until(serves)
            call_command("makemigrations", dry_run=True, verbosity=0)
        for _ in range(2):
            caches.create_connection("default").set("key", 1)
        print(sum("INSTALLED_APPS" in record.getMessage() for record in logged))
    """
    assert play(program) == ("0" if installed else "1")


@threads_and_greenlets
def test_a_failed_start_is_reported_and_retried(play, setup):
    program = """
        host, port = address.split(":")
        with socket.create_server((host, int(port))):
            cache = Cache(alone)
            try:
                cache.get("key")
            except distkv.Error as error:
                print([str(error) in record.getMessage() for record in logged])
        until(serves)
        print(cache.inc("n"))
    """
    assert play(program, setup) == "[True]\n1"


@threads_and_greenlets
def test_a_child_forked_during_the_start_uses_the_member(play, setup):
    program = """
        cache = Cache(first, timeout=30)
        warnings.simplefilter("ignore", DeprecationWarning)
        if (child := os.fork()) == 0:
            cache.inc("n")
            sys.exit()
        Cache(second)
        print(os.waitpid(child, 0)[1], cache.inc("n"))
    """
    assert play(program, setup) == "0 2"


@threads_and_greenlets
def test_a_process_exits_while_its_cluster_is_down(play, setup):
    play("Cache(first + '&start_timeout=600')", setup)


def test_a_call_does_not_wait_forever_for_the_start(play):
    program = """
        distkv.contrib._member._CALL_SECONDS = 0.1
        cache = Cache(first + "&start_timeout=600")
        try:
            cache.inc("n")
        except distkv.UnavailableError as error:
            print("still starting" in str(error))
    """
    assert play(program) == "True"


def test_a_call_during_the_start_lets_other_greenlets_run(play):
    program = """
        import gevent
        cache = Cache(first, timeout=30)
        gevent.spawn(Cache, second)
        print(cache.inc("n"))
    """
    assert play(program) == "1"


def test_reports_of_a_failed_start_show_no_token(play):
    program = """
        import traceback
        cache = Cache(alone + "&token=hunter2")
        try:
            cache.get("key")
        except distkv.InvalidArgumentError as error:
            report = traceback.TracebackException(type(error), error, error.__traceback__.tb_next, capture_locals=True)
            print(*report.format(), *map(vars, logged))
    """
    report = play(program)
    assert "cannot start the cluster member" in report
    assert "hunter2" not in report
