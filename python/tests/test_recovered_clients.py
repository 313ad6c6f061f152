"""The clients of an instance without data follow its node into a recovered cluster."""

import signal
import subprocess
import sys

import distkv
import pytest
from instances import together, until

# In a shared store, the first client hosts the node, and the second reaches it as another process would.
SPARE = """
import os, sys, threading, time, warnings
import distkv

directory, shared, settings = sys.argv[1], sys.argv[2] == "True", eval(sys.argv[3])
clients = [distkv.open(directory, shared=shared, **settings) for _ in range(1 + shared)]

def until(condition):
    deadline = time.monotonic() + 90
    while True:
        try:
            if condition():
                return
        except (distkv.UnavailableError, distkv.TimeoutError, distkv.WrongClusterError):
            pass
        assert time.monotonic() < deadline
        time.sleep(0.05)

def hold(db, name):
    db.get("state", consistency="lease", timeout=30)
    return db.lock(name, ttl=3600), db.lease(ttl=3600), db.watch("unused")

held = [hold(db, f"lock {n}") for n, db in enumerate(clients)]
print("ready", flush=True)
sys.stdin.readline()

for db, (lock, lease, watch) in zip(clients, held):
    until(lambda: db.get("state") == b"recovered")
    assert db.get("state", consistency="lease", timeout=30) == b"recovered"
    db.increment("writes", timeout=30)
    until(lambda: lock.lost and lease.lost)
    try:
        sys.exit(f"the watch continues: {next(watch)}")
    except distkv.WrongClusterError:
        pass
if shared:
    warnings.simplefilter("ignore", DeprecationWarning)
    if (child := os.fork()) == 0:
        os._exit(clients[0].get("state", timeout=30) != b"recovered")
    assert os.waitpid(child, 0)[1] == 0
    with distkv.connect(directory) as late:
        assert late.get("state", timeout=30) == b"recovered"
print("followed", flush=True)
sys.stdin.readline()
"""


@pytest.mark.parametrize("shared", [False, True])
def test_calls_work_again_and_handles_end(service, shared):
    archive = str(service.root / "archive")
    assert service.run("archive", "create", archive, "--cluster-name=shop").wait() == 0
    settings = {"ephemeral": True, "cluster_name": "shop", "archive": archive}
    nodes = service.three(**settings)
    own = service.settings(3) | settings | {"local_reads": True}
    command = [sys.executable, "-c", SPARE, service.dir(3), str(shared), repr(own)]
    spare = service.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    service.callback(spare.kill)
    assert spare.stdout.readline() == "ready\n"
    by_address = service.enter_context(distkv.connect(service.address(3)))

    # The others write a final record while the spare is paused, so the recovery need not wait for their silence.
    spare.send_signal(signal.SIGSTOP)
    until(lambda: len(nodes[0].client().members()) == 3)
    together(distkv.Node.close, nodes)

    def start_anew(n):
        return service.enter_context(distkv.Node(service.dir(4 + n), **service.settings(n) | settings))

    db = together(start_anew, range(3))[0].client()
    db.put("state", "recovered", timeout=30)
    spare.send_signal(signal.SIGCONT)
    print(file=spare.stdin, flush=True)
    assert spare.stdout.readline() == "followed\n"
    assert db.get("writes", timeout=30) == (b"2" if shared else b"1")
    with pytest.raises((distkv.WrongClusterError, distkv.UnavailableError)):
        by_address.get("state")
