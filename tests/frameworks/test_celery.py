"""Real Celery workers, with no other broker or backend."""

import json
import os
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import distkv
import distkv.contrib.celery
import pytest
from celery import Celery, chord, exceptions, group
from distkv.contrib import _namespace
from kombu.exceptions import EncodeError, OperationalError
from processes import spawn, wait_until

SETTINGS = {"broker_transport_options": {"claim_ttl": 5}}
WAIT = 120


class Site(ExitStack):
    def __init__(self, location, directory):
        super().__init__()
        self.location, self.directory, self.workers = location, directory, 0
        self.callback(self.disconnect)
        self.app = self.enter_context(Celery(broker=location, backend=location))
        self.app.conf.update(SETTINGS)

    def disconnect(self):
        while _namespace._clients:
            _namespace._clients.popitem()[1].close()

    def worker(self, *flags):
        self.workers += 1
        environment = {"LOCATION": self.location, "SETTINGS": json.dumps(SETTINGS), "PYTHONPATH": Path(__file__).parent}
        command = [sys.executable, "-m", "celery", "-q", "-A", "celery_tasks", "worker", "-c2", f"-nw{self.workers}@x"]
        worker = self.enter_context(spawn(*command, *flags, cwd=self.directory, env=environment))
        wait_until(lambda: self.runs(f"ready-{worker.pid}") or worker.poll() is not None, "the worker")
        assert worker.poll() is None
        return worker

    def task(self, name, *arguments, **options):
        return self.app.signature(name, arguments, **options)

    def runs(self, name):
        return len(file.read_text()) if (file := self.directory / name).exists() else 0

    def go(self):
        (self.directory / "go").touch()

    def jobs(self):
        with distkv.connect(self.location) as client:
            both = [client.queue(name).stats() for name in ("celery::celery", "celery::celery%eta")]
        return tuple(map(sum, zip(*((it.ready, it.delayed, it.claimed) for it in both), strict=True)))


@pytest.fixture
def site(location, tmp_path):
    with Site(location, tmp_path) as site:
        yield site


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_retries_countdowns_chains_and_chords(site, pool):
    worker, task = site.worker("--pool", pool), site.task
    assert task("fail_twice").delay().get(WAIT) == 2
    assert time.time() + 1 <= task("now", countdown=1).delay().get(WAIT)
    assert (task("add", 1, 2) | task("add", 3) | task("add", 4)).delay().get(WAIT) == 10
    assert group(task("add", n) for n in range(50)).delay().get(WAIT) == list(range(50))
    assert chord([task("add", n) for n in range(50)], task("total")).delay().get(WAIT) == 1225
    with pytest.raises(TypeError):
        chord([task("add", 1), task("add", "one")], task("total")).delay().get(WAIT)
    with pytest.raises(EncodeError, match="cannot store the result"):
        task("text", 9 << 20).delay().get(WAIT)
    assert site.app.control.ping(limit=1, timeout=WAIT) == [{"w1@x": {"ok": "pong"}}]
    worker.terminate()
    assert (worker.wait(WAIT), site.jobs(), site.runs("total")) == (0, (0, 0, 0), 1)


def test_a_solo_worker_starts_no_task_after_sigterm(site):
    worker = site.worker("--pool=solo")
    for _ in range(4):
        site.task("hold", "task").delay()
    wait_until(lambda: site.runs("task") and site.jobs() == (0, 0, 4), "the prefetch")
    worker.terminate()
    site.go()
    assert (worker.wait(WAIT), site.runs("task"), site.jobs()) == (0, 1, (3, 0, 0))


def test_acks_late_with_a_killed_worker(site):
    # With a directory, this worker is also the store's host.
    first = site.worker()
    result = chord([site.task("hold", f"task{n}") for n in range(6)], site.task("total")).delay()
    wait_until(lambda: site.runs("task0") and site.runs("task1"), "two tasks to start")
    os.killpg(first.pid, signal.SIGKILL)
    first.wait()
    site.go()
    site.worker()
    assert (result.get(WAIT), site.runs("total")) == (2 + 2 + 4, 1)


def test_killed_pool_processes_do_not_end_a_chord_early(site):
    site.worker()
    header = [site.task("report_twice"), site.task("die_once", "a"), site.task("hold", "b")]
    result = chord(header, site.task("total")).delay()
    wait_until(lambda: site.runs("reports-twice") == site.runs("a") == 2 and site.jobs() == (0, 0, 1), "redelivery")
    assert not result.ready()
    site.go()
    assert (result.get(WAIT), site.runs("total")) == (13, 1)


def test_a_deploy_runs_each_task_once_and_keeps_revocations(site):
    first = site.worker()
    held = group(site.task("hold", f"task{n}") for n in range(12)).delay()
    wait_until(lambda: site.jobs() == (4, 0, 8), "the prefetch limit")
    site.app.control.revoke("revoked", reply=True, limit=1, timeout=WAIT)
    site.worker()
    site.app.backend.forget("revoked")
    # Longer than the claims' TTL, and than a worker holds a countdown.
    due, later = time.time() + 12, site.task("now", countdown=12).delay()
    first.terminate()
    wait_until(lambda: time.time() > due - 4, "the claims' TTL to pass")
    site.go()
    assert (first.wait(WAIT), held.get(WAIT)) == (0, [1] * 12)
    assert later.get(WAIT) >= due
    with pytest.raises(exceptions.TaskRevokedError):
        site.task("add", task_id="revoked").delay().get(WAIT)
    wait_until(lambda: site.jobs() == (0, 0, 0), "the acknowledgements")
    assert [site.runs(f"task{n}") for n in range(12)] == [1] * 12


@pytest.mark.parametrize("cluster", ["three-nodes"], indirect=True)
def test_a_killed_node_and_an_outage(site, cluster):
    worker = site.worker()
    results = group(site.task("add", n) for n in range(300)).delay()
    cluster.nodes[0].stop(signal.SIGKILL)
    assert results.get(WAIT) == list(range(300))

    result = (site.task("hold", "task") | site.task("add", 100)).delay()
    wait_until(lambda: site.runs("task"), "the task to start")
    cluster.nodes[1].stop(signal.SIGKILL)
    site.go()
    with pytest.raises(exceptions.TimeoutError):
        result.parent.get(1)
    with pytest.raises(OperationalError):
        site.task("add", retry=False).delay()
    for node in cluster.nodes[:2]:
        node.start(node.binary)
    assert result.get(WAIT) in (101, 102)
    assert site.app.control.ping(limit=1, timeout=WAIT)
    assert worker.poll() is None
    assert (
        site.app.control.inspect(timeout=WAIT, limit=1).conf()["w1@x"]["task_publish_retry_policy"]["max_retries"] == 20
    )


@pytest.mark.parametrize("cluster", ["three-nodes"], indirect=True)
def test_an_outage_blocks_neither_timers_nor_shutdown(site, cluster):
    worker = site.worker("--task-events")
    for node in cluster.nodes:
        node.stop(signal.SIGKILL)
    before = site.runs("heartbeats")
    wait_until(lambda: site.runs("heartbeats") > before + 4, "the worker's timers")
    worker.terminate()
    assert worker.wait(WAIT) == 0
