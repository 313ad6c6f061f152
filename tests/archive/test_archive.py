"""A service with its archive on a real S3 server. Run it with `make test-archive`."""

import os
import random
import signal
import ssl
import subprocess
import sys
import time

import distkv
import pytest
from bank import SESSION_SECONDS
from instances import PROGRAM, Service, until
from proxy import Proxy

ROUNDS = int(os.environ.get("ROUNDS") or 10)


@pytest.fixture
def service(tmp_path):
    with Service(tmp_path) as service:
        yield service
        assert os.environ["AWS_SECRET_ACCESS_KEY"] not in service.log()


def cli(*arguments, **variables):
    command = [PROGRAM, *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, env=os.environ | variables, check=False)


def snapshot(service):
    """All keys at one instant, read from a backup so that the load need not pause."""
    path = service.root / "snapshot.dkv"
    path.unlink(missing_ok=True)
    with service.connect() as db:
        db.backup(path)
    with distkv.Node() as node, node.client() as copy:
        copy.restore(path)
        return {key.decode(): value for key, value in copy.scan()}


def check(service, complete_until=float("inf")):
    """Checks the invariants, and that no write from before a time is lost. Lost ones leave the journal."""
    expected, stored = service.acknowledged(), snapshot(service)
    lost = {key: at for key, at in expected.items() if key not in stored and key not in service.forgiven}
    assert not {key: at for key, at in lost.items() if at < complete_until}
    service.forgiven |= lost.keys()

    def under(prefix):
        return {key.removeprefix(prefix): value for key, value in stored.items() if key.startswith(prefix)}

    assert sum(map(int, under("account/").values())) == 0
    jobs, receipts = [value.decode() for value in under("_queues/receipts/job/").values()], under("receipt/")
    assert set(receipts.values()) <= {b"1"}
    assert sorted([*jobs, *receipts]) == sorted(under("transfer/"))
    assert len(under("_queues/receipts/state/")) == len(jobs)
    with service.connect() as db:
        with db.lock("token") as lock:
            assert lock.token > service.token
            service.token = lock.token
        # The first session never regains time.
        first = next(key for key in expected if key.startswith("session/") and key in stored)
        remaining, earlier = db.ttl(first).remaining, service.remaining.get(first, SESSION_SECONDS)
        assert 0 < remaining < earlier + (0 if complete_until == float("inf") else time.time() - complete_until)
        service.remaining[first] = remaining
    return len(lost)


def work_for(service, seconds):
    """Waits for that time, and until more writes have been acknowledged."""
    count, end = len(service.acknowledged()), time.monotonic() + seconds
    until(lambda: time.monotonic() > end and len(service.acknowledged()) > count + 10)


def begin(service):
    service.forgiven, service.token, service.remaining = set(), 0, {}
    service.start()
    work_for(service, 1)
    service.wait_until_archived()
    check(service)


def lose_all(service):
    complete_until = service.archived_until()
    service.lose(service.processes)
    return complete_until


def test_ten_times_through_scaling_to_zero_and_the_loss_of_all_disks(service):
    rng = random.Random(1)
    begin(service)
    for number in range(ROUNDS):
        service.proxy.loses_every = 3 if number % 3 == 1 else 0
        work_for(service, rng.uniform(0, 4))
        began = time.monotonic()
        assert service.stop() == [0, 0, 0]
        stopped = time.monotonic()
        service.start()
        returned = time.monotonic()
        check(service)

        if number % 3 == 2:
            with service.connect() as db:
                leaves = db.scaling().partitions
                db.split(rng.choice(leaves).partition)
                until(lambda db=db, leaves=leaves: len(db.scaling().partitions) > len(leaves))
        work_for(service, rng.uniform(5, 22))
        complete_until = lose_all(service)
        lag, killed = time.time() - complete_until, time.monotonic()
        service.start()
        recovered = time.monotonic()
        lost = check(service, complete_until)
        print(
            f"round {number}: stop {stopped - began:.1f} s, return {returned - stopped:.1f} s;"
            f" lag {lag:.1f} s, recovery {recovered - killed:.1f} s, {lost} of {len(service.acknowledged())} lost"
        )
    assert service.proxy.lost > 0 or ROUNDS < 2
    assert service.log().count("may be lost") == ROUNDS
    assert "only copy" not in service.log()


def test_an_outage_stops_nothing_that_runs_and_is_never_an_empty_archive(service):
    begin(service)
    service.proxy.is_down = True
    with service.connect() as db:
        until(lambda: any("the archive fails" in warning for warning in db.health_report().warnings))
        service.lose([0])
        service.launch([0])
        service.wait_until_ready()
        work_for(service, 1)
        until(lambda: any("the archive lags" in problem for problem in db.health().problems))
        service.proxy.is_down = False
        until(db.health)
    service.wait_until_archived()

    complete_until = lose_all(service)
    service.proxy.is_down = True
    earlier = len(service.log())
    service.launch()
    until(lambda: len(service.log()) > earlier and "waiting for the archive: cannot reach" in service.log())
    assert not any(service.get(n, "/servez") for n in service.processes)
    service.proxy.is_down = False
    service.wait_until_ready()
    check(service, complete_until)


@pytest.mark.parametrize("keep_disks", [False, True])
def test_a_kill_during_recovery_loses_nothing(service, keep_disks):
    begin(service)
    with service.connect() as db:
        for batch in range(50):
            db.put_many({f"bulk/{batch}/{n}": os.urandom(10_000) for n in range(100)})
    assert service.stop() == [0, 0, 0]
    service.launch()
    until(lambda: list(service.root.glob("n*/distkv-restoring")))
    service.lose(service.processes, keep_disks=keep_disks)
    service.start()
    check(service)
    with service.connect() as db:
        assert db.count("bulk/") == 5000


def test_an_old_cluster_that_wakes_up_stops_and_keeps_its_files(service):
    begin(service)
    complete_until = service.archived_until()
    service.signal(signal.SIGSTOP)
    with Service(service.root / "new", archive=service.archive) as new:
        new.journal.write_text(service.journal.read_text())
        new.forgiven, new.token, new.remaining = set(), service.token, service.remaining
        new.start()
        check(new, complete_until)
        service.signal(signal.SIGCONT)
        until(lambda: all(service.get(n, "/livez") is None for n in range(3)), 30)
        assert "taken over the archive" in service.log()
        service.lose(service.processes, keep_disks=True)
        assert cli("salvage", *map(service.dir, range(3))).returncode == 0
        service.launch([0])
        assert service.processes[0].wait(30) != 0

        assert new.stop() == [0, 0, 0]
        new.start()
        check(new)


def test_a_shared_store_that_was_superseded_gives_the_cause(tmp_path):
    with Service(tmp_path, size=1) as service:
        settings = {"ephemeral": True, "cluster_name": "shop", "archive": service.archive}
        program = f"import distkv; db = distkv.open('old', shared=True, **{settings}); db.put('a', 'b'); input()"
        old = subprocess.Popen([sys.executable, "-c", program], cwd=tmp_path, stdin=subprocess.PIPE)
        service.enter_context(old)
        service.callback(old.kill)
        until(lambda: '"keys":1' in service.cli("verify", service.archive, "--json").stdout.replace(" ", ""))
        with distkv.connect(tmp_path / "old", timeout=2) as client:
            old.send_signal(signal.SIGSTOP)
            with distkv.open(tmp_path / "new", **settings):
                old.send_signal(signal.SIGCONT)
                until(lambda: "taken over the archive" in cli("health", "--endpoints", tmp_path / "old").stderr)
                with pytest.raises(distkv.UnavailableError, match="taken over the archive"):
                    client.get("a")


def test_a_copy_of_a_running_service_does_not_take_over(service):
    begin(service)
    with Service(service.root / "copy", archive=service.archive) as copy:
        copy.launch(start_timeout=5)
        until(lambda: any(process.poll() for process in copy.processes.values()))
        assert "has not stopped" in copy.log()
        assert not copy.acknowledged()
    service.wait_until_archived()


def test_a_shared_store_waits_for_a_recovery_beyond_its_start_timeout(tmp_path):
    with Service(tmp_path, size=1) as service:
        service.launch(join=None, bootstrap_expect=None)
        work_for(service, 1)
        service.wait_until_archived()
        service.lose([0])
        settings = {"ephemeral": True, "cluster_name": "shop", "archive": service.archive}
        with distkv.open(tmp_path / "shared", shared=True, start_timeout=3, **settings) as db:
            assert db.count("transfer/") > 0


def test_spares_recover_with_new_instances_but_not_beside_a_survivor(tmp_path):
    with Service(tmp_path, size=5) as service:
        begin(service)
        with service.connect() as db:
            until(db.health)
            storing = [service.join.index(member.address) for member in db.members() if member.replicas]
        assert len(storing) == 3
        complete_until = service.archived_until()
        service.lose(storing[:2])
        service.launch(storing[:2], start_timeout=300)
        # Longer than the silence after which they would recover.
        end = time.monotonic() + 45
        until(lambda: time.monotonic() > end)
        assert "recovered" not in service.log()

        service.lose(storing[2:])
        service.launch(storing[2:])
        until(lambda: "recovered the cluster" in service.log())
        service.wait_until_ready()
        check(service, complete_until)
        with service.connect() as db:
            until(lambda: len(db.members()) == 5 and db.health())


def test_a_wrong_bucket_or_credential_is_named_and_no_credential_is_shown(tmp_path):
    serve = ["serve", "--ephemeral", "--cluster-name=shop", "--start-timeout=3", "--data-dir", tmp_path / "data"]
    secrets = {"AWS_SECRET_ACCESS_KEY": "wrong-secret", "AWS_SESSION_TOKEN": "wrong-token", "RUST_LOG": "trace"}
    with Proxy() as metadata:
        metadata.is_down = True
        none = {"AWS_METADATA_ENDPOINT": metadata.url}
        unset = ["env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY", PROGRAM, *serve]
        command = [*unset, "--archive=s3://bucket/shop"]
        done = subprocess.run(command, capture_output=True, text=True, env=os.environ | none, timeout=60, check=False)
        assert done.returncode != 0
        assert "get credentials" in done.stderr
    for url, variables, cause in [
        ("s3://missing/shop", {}, "the bucket does not exist"),
        ("s3://bucket/shop", secrets, "refuses access"),
        ("s3://bucket/shop", {"AWS_ACCESS_KEY_ID": "wrong-key"}, "refuses access"),
    ]:
        for done in cli(*serve, "--archive", url, **variables), cli("verify", url, **variables):
            assert done.returncode != 0
            assert cause in done.stderr
            assert url in done.stderr
            assert "wrong-" not in done.stdout + done.stderr


def test_commands_take_the_urls_of_backups_and_archives_over_https(tmp_path):
    certificate, key = tmp_path / "server.crt", tmp_path / "server.key"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=s3", "-days", "1"]
    extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*request, *extensions, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with Service(tmp_path, size=1, serve=True) as service, Proxy(context) as https:
        service.start()
        with service.connect() as db:
            db.put_many({f"key {n}": os.urandom(1 << 20) for n in range(10)})
            db.put_many({f"more {n}": os.urandom(1 << 20) for n in range(10)})
        url, trusting = f"{service.archive}-backups/daily.dkv", {"SSL_CERT_FILE": str(certificate)}
        backup = ["backup", "--endpoints", service.join[0]]
        assert "certificate" in cli(*backup, url, AWS_ENDPOINT_URL=https.url).stderr
        for _ in range(2):
            done = cli(*backup, url, AWS_ENDPOINT_URL=https.url, **trusting)
            assert done.returncode == 0, done.stderr
        assert "add the name of the backup" in cli(*backup, service.archive).stderr
        assert service.stop() == [0]
        for source in url, service.archive:
            assert distkv.verify_backup(source).keys == 20
            with distkv.Node() as node, node.client() as db:
                assert db.restore(source).keys == db.count() == 20
                with pytest.raises(distkv.InvalidArgumentError, match="not a readable backup of this cluster"):
                    db.backup(url)
        assert cli("restore", url, "--data-dir", tmp_path / "restored").returncode == 0
        assert "only an archive" in cli("restore", url, "--at", "1s ago", "--data-dir", tmp_path / "other").stderr
        assert "no backup or archived state" in cli("verify", url + ".missing").stderr
