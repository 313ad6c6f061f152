"""The reads of a shared store's processes are linearizable while they are killed, paused and forked, and nodes join."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest
from cache_caller import TTL
from instances import until
from test_local_reads import metric


class Call(NamedTuple):
    began: float
    ended: float
    register: str
    kind: str
    version: int


def check_register(calls):
    """The versions of a register are ordered, so its history is linearizable if no call returns a lower one than a
    call that had ended, or one whose write had not begun. An expired key ranks just above the last version seen."""
    writes = {call.version: call for call in calls if call.kind == "write"}
    assert len(writes) == sum(call.kind == "write" for call in calls), "two writes have one version"
    events = sorted([(call.began, False, call) for call in calls] + [(call.ended, True, call) for call in calls])
    latest, floors = 0, {}
    for _, has_ended, call in events:
        if not has_ended:
            floors[call] = latest
            continue
        floor, version = floors.pop(call), call.version
        assert call.kind != "torn", call
        if call.register == "expiring" and not version and floor:
            version = int(floor) + 0.5
            assert int(floor) not in writes or call.ended > writes[int(floor)].began + TTL, f"{call} is early"
        assert version > floor if call.kind == "write" else version >= floor, f"{call} is after {floor}"
        assert version not in writes or writes[version].began < call.ended, f"{call} is from the future"
        latest = max(latest, version)


@pytest.mark.parametrize(
    "later",
    [
        [(2, 3, "read", 0), (4, 5, "read", 1)],
        [(2, 3, "write", 2), (4, 5, "read", 1)],
        [(2, 3, "read", 2), (4, 5, "write", 2)],
        [(TTL / 2, TTL / 2, "read", 0)],
    ],
)
def test_the_check_finds_wrong_histories(later):
    calls = [Call(began, ended, "expiring", *rest) for began, ended, *rest in [(0, TTL / 4, "write", 1), *later]]
    with pytest.raises(AssertionError):
        check_register(calls)


class Processes:
    def __init__(self, service):
        self.service, self.records, self.live = service, service.root / "calls", set()
        self.records.mkdir()

    def sizes(self):
        return {int(file.name): file.stat().st_size for file in self.records.iterdir()}

    def started(self, start):
        """Returns the id of the process that `start` creates, once that has the store open."""
        before = set(self.sizes())
        start()
        (pid,) = until(lambda: set(self.sizes()) - before)
        self.live.add(pid)
        self.service.callback(self.signal, pid, signal.SIGKILL)
        return pid

    def start(self, instance):
        service = self.service
        settings = {
            "listen": service.address(instance),
            "http_listen": service.address(10 + instance),
            "local_reads": True,
        }
        settings |= {"join": [service.address(0)]} if instance else {"partitions": 4}
        script = Path(__file__).with_name("cache_caller.py")
        command = [sys.executable, script, service.dir(instance), json.dumps(settings), self.records]

        def run():
            service.callback(service.enter_context(subprocess.Popen(command)).kill)

        return self.started(run)

    def fork(self, parent):
        return self.started(lambda: self.signal(parent, signal.SIGUSR1))

    def signal(self, pid, number):
        with suppress(ProcessLookupError):
            os.kill(pid, number)

    def progress(self):
        """Waits until each process has made a few hundred calls."""
        goals = {pid: size + 12_000 for pid, size in self.sizes().items() if pid in self.live}
        until(lambda: all(self.sizes()[pid] > goal for pid, goal in goals.items()), 120)

    def pause(self, pid):
        self.signal(pid, signal.SIGSTOP)
        # Longer than a lease, and than the cache lasts.
        time.sleep(1.2)
        self.signal(pid, signal.SIGCONT)
        self.progress()

    def kill(self, pid):
        self.signal(pid, signal.SIGKILL)
        self.live.remove(pid)
        self.progress()

    def check(self):
        for pid in self.live:
            self.signal(pid, signal.SIGKILL)
        lines = [line for file in self.records.iterdir() for line in file.read_text().split("\n")[:-1]]
        calls = [Call(*json.loads(line)) for line in lines]
        for register in ("counters", "plain", "expiring"):
            check_register([call for call in calls if call.register == register])
        assert {bool(call.version) for call in calls if call.register == "expiring"} == {False, True}


def test_reads_are_linearizable_through_kills_pauses_forks_and_joins(service):
    processes = Processes(service)

    def is_cached(instance):
        return metric(service.address(10 + instance), "cached_reads_total") > 100

    host, *workers = (processes.start(0) for _ in range(3))
    child = processes.fork(workers[0])
    until(lambda: is_cached(0))
    for pid in (workers[1], host):
        processes.pause(pid)
    processes.kill(processes.fork(host))
    processes.kill(host)
    until(lambda: is_cached(0))

    hosts = []
    for instance in (1, 2):
        hosts.append(processes.start(instance))
        processes.start(instance)
        until(lambda instance=instance: is_cached(instance))
    for pid in (*workers, hosts[0]):
        processes.pause(pid)
    for pid in (child, *hosts):
        processes.kill(pid)
    until(lambda: is_cached(1) and is_cached(2))
    processes.check()
