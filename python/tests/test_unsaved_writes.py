"""A stop that leaves acknowledged writes only on an ephemeral disk fails, or says so if nobody gets its result."""

import subprocess
import sys

import distkv
import pytest
from instances import cluster_of, together, until


@pytest.fixture
def settings(service):
    (service.root / "volume").mkdir()
    archive = str(service.root / "volume/archive")
    assert service.run("archive", "create", archive, "--cluster-name=shop").wait() == 0
    return {"ephemeral": True, "cluster_name": "shop", "archive": archive, "drain_timeout": 2}


def write_without_archive(service, db):
    until(lambda: db.health_report().archive_lag_ms is not None)
    (service.root / "volume").rename(service.root / "unmounted")
    db.put("key", "value")


@pytest.mark.parametrize("shared", [False, True])
def test_a_block_raises(service, settings, shared):
    db = distkv.open(service.dir(0), shared=shared, **settings)
    write_without_archive(service, db)
    with pytest.raises(distkv.Error, match="acknowledged writes"), db:
        pass


def test_only_the_last_client_of_a_shared_store_fails(service, settings):
    host, last = (distkv.open(service.dir(0), shared=True, **settings) for _ in range(2))
    write_without_archive(service, last)
    host.close()
    assert last.get("key", timeout=30) == b"value"
    with pytest.raises(distkv.Error, match="acknowledged writes"):
        last.close()


def test_a_host_that_closes_with_the_others_fails(service, settings):
    clients = [distkv.open(service.dir(0), shared=True, **settings) for _ in range(2)]
    write_without_archive(service, clients[1])

    def close(db):
        try:
            db.close()
        except distkv.Error as error:
            return str(error)
        return "closed"

    host, _ = together(close, clients)
    assert "acknowledged writes" in host


@pytest.mark.parametrize("ending", ["del db", "pass"])
@pytest.mark.parametrize("shared", [False, True])
def test_a_program_that_does_not_close_prints_the_error(service, settings, shared, ending):
    program = f"""
import distkv, os, time
db = distkv.open({str(service.dir(0))!r}, shared={shared}, **{settings!r})
while db.health_report().archive_lag_ms is None:
    time.sleep(0.05)
os.rename("volume", "unmounted")
db.put("key", "value")
{ending}
"""
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, cwd=service.root, capture_output=True, text=True, timeout=60, check=False)
    assert "acknowledged writes may be only in its directory" in done.stderr


def test_the_exit_waits_for_a_store_that_another_thread_has_dropped(service, settings):
    program = f"""
import distkv, threading, time
stores = [distkv.open({str(service.dir(0))!r}, shared=True, **{settings | {"drain_timeout": 30}!r})]
stores[0].put("key", "value")
threading.Thread(target=stores.clear, daemon=True).start()
while stores:
    time.sleep(0.001)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
    assert "not drained" not in done.stderr
    with distkv.open(service.dir(1), **settings | {"drain_timeout": 30}) as db:
        assert db.get("key") == b"value"


def test_serve_exits_with_an_error(service, settings):
    flags = ["--ephemeral", "--cluster-name=shop", f"--archive={settings['archive']}", "--drain-timeout=2"]
    node = service.serve(0, *flags)
    cluster_of(node)
    with distkv.connect(service.address(0)) as db:
        write_without_archive(service, db)
    node.terminate()
    assert node.wait(60) == 1
