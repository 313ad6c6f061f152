"""Runs each framework's own backend tests. The modules in suites/ bind them to an adapter."""

import asyncio
import os
import re
import shutil
import sys
from pathlib import Path

import distkv
import pytest
from distkv.contrib.langgraph import DistkvSaver
from langgraph.checkpoint.conformance import checkpointer_test, validate
from processes import run, run_unchecked

SUITES = Path(__file__).with_name("suites")
SOURCES = Path(os.environ["FRAMEWORK_SOURCES"])


@pytest.mark.parametrize(
    ("module", "path"),
    [
        ("test_cachelib.py", "cachelib/tests"),
        ("test_flask_caching.py", "Flask-Caching/tests"),
        ("test_kombu.py", "kombu"),
        ("test_limits.py", "limits"),
    ],
)
def test_pytest_suite(module, path, location, tmp_path):
    # A copy runs without any conftest.py. Those of the frameworks start other servers.
    shutil.copy(SUITES / module, tmp_path)
    environment = {"LOCATION": location, "PYTHONPATH": SOURCES / path}
    summary = run(
        sys.executable, "-m", "pytest", "-q", "--disable-warnings", module, cwd=tmp_path, env=environment
    ).splitlines()[-1]
    print(summary)
    assert "passed" in summary
    assert "skipped" not in summary


def test_django(location, tmp_path):
    shutil.copy(SUITES / "test_django.py", tmp_path)
    environment = {"LOCATION": location, "PYTHONPATH": SOURCES / "Django/tests"}
    done = run_unchecked(sys.executable, "test_django.py", cwd=tmp_path, env=environment)
    assert done.returncode == 0, done.stderr[-8000:]
    print(*done.stderr.splitlines()[-4:])
    # Entries are not evicted by their number.
    skipped = re.findall(r"^(\w+) .* skipped", done.stderr, re.MULTILINE)
    assert skipped == ["test_cull", "test_cull_delete_when_store_empty", "test_zero_cull"]


@pytest.mark.parametrize("cluster", ["directory"], indirect=True)
@pytest.mark.parametrize("module", ["test_tasks.py", "test_inspect.py", "test_group_chains.py", "test_canvas.py"])
def test_celery(module, location, tmp_path):
    tests = shutil.copytree(SOURCES / "celery/t", tmp_path / "t") / "integration" / module
    # Most tests of chords would skip themselves on any backend but Redis.
    tests.write_text(re.sub(r"(result_backend\.startswith\(\(?.)redis", r"\1distkv", tests.read_text()))
    plugins = ["-pcelery.contrib.pytest", "-pcelery_plugin"]
    options = ["-q", "--tb=short", "--show-capture=no", "--disable-warnings", "-opython_classes=test_*"]
    environment = {"TEST_BROKER": location, "TEST_BACKEND": location, "PYTHONPATH": SUITES, "WORKER_LOGLEVEL": "INFO"}
    output = run(sys.executable, "-m", "pytest", *plugins, *options, tests, cwd=tmp_path, env=environment, timeout=2400)
    print(summary := output.splitlines()[-1])
    assert "passed" in summary


def test_langgraph(location):
    @checkpointer_test(name="distkv")
    async def checkpointer():
        with distkv.connect(location) as client:
            yield DistkvSaver(client)

    results = asyncio.run(validate(checkpointer)).results
    assert {name: result.failures for name, result in results.items() if not result.passed} == {}
    passed = sum(result.tests_passed for result in results.values())
    print(passed, "passed")
    assert passed
