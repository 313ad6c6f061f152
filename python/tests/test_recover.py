"""`distkv recover` brings a service with an archive back after a lost quorum."""

import json
import logging
import shutil
import subprocess
import sys
import time
from contextlib import suppress

import distkv
import pytest
from instances import DATA, cluster_of, is_whole, until


def cli(*arguments):
    command = [sys.executable, "-m", "distkv", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


class Shop:
    """A service whose archive gets no record while a test writes."""

    def __init__(self, service):
        self.service, self.archive = service, service.root / "archive"
        assert cli("archive", "create", self.archive, "--cluster-name", "shop").returncode == 0
        self.secret_file = service.root / "secret"
        self.secret_file.write_text(cli("secret", "new").stdout)
        self.settings = {
            "ephemeral": True,
            "cluster_name": "shop",
            "secret_file": self.secret_file,
            "archive": self.archive,
            "archive_interval": 3600,
            "partitions": 1,
            "drain_timeout": 1,
        }

    def serve(self, n):
        join = ",".join(map(self.service.address, range(max(3, n + 1))))
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in self.settings.items() if value is not True]
        return self.service.serve(n, "--ephemeral", f"--join={join}", "--bootstrap-expect=3", *flags)

    def target(self, n):
        return "--endpoints", self.service.address(n), "--secret-file", self.secret_file

    def locks(self, n):
        return json.loads(cli("locks", "--json", *self.target(n)).stdout)["locks"]

    def connect(self, n):
        return distkv.connect(self.service.address(n), secret_file=self.secret_file, timeout=30)

    def start(self):
        """Returns a client of instance 0, a shared store in this process, and the processes of the two others."""
        others = {n: self.serve(n) for n in (1, 2)}
        db = distkv.open(self.service.dir(0), shared=True, **(self.service.settings(0) | self.settings))
        self.service.callback(abandon, db)
        wait_for_archive(db)
        return db, others

    def destroy(self, processes):
        for process in processes.values():
            process.kill()
        for n, process in processes.items():
            process.wait()
            shutil.rmtree(self.service.dir(n))

    def recover(self, endpoint, *flags):
        return cli("recover", "--endpoints", endpoint, "--secret-file", self.secret_file, "--yes", *flags)

    def report(self, endpoint):
        done = self.recover(endpoint, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)


@pytest.fixture
def shop(service):
    return Shop(service)


def abandon(store):
    """Closes an ephemeral instance that has no other to hand its data to."""
    with suppress(distkv.Error):
        store.close()


def wait_for_archive(db):
    until(lambda: db.health() and db.health_report().archive_lag_ms is not None)


def write_everywhere(db):
    """Returns once the client's own node has applied the writes."""
    db.put_many(DATA, by_partition=True, timeout=30)
    until(lambda: dict(db.scan(prefix="key ", consistency="stale", prefer="nearest")) == DATA)


def test_one_partition_returns_with_all_that_a_survivor_has_applied(service, shop, caplog):
    caplog.set_level(logging.INFO, "distkv.audit")
    db, others = shop.start()
    old, began_ms = db.status().cluster, time.time() * 1000 - 1
    holder = service.run("lock", "job", "--ttl=600", *shop.target(0), "--", "sleep", "600")
    until(lambda: shop.locks(0))
    holder.kill()
    write_everywhere(db)
    ended_ms = time.time() * 1000
    shop.destroy(others)
    replacements = [shop.serve(n) for n in others]

    report = shop.report(service.dir(0))
    # The survivor starts again as a new node, and its directory has no settings meanwhile.
    until(lambda: list(service.dir(0).glob("log.old-*")))
    health = cli("health", "--endpoints", service.dir(0), "--wait", 100)
    assert health.returncode == 0, health.stdout + health.stderr
    assert (report["survivors"], report["from_survivor"]) == (1, True)
    assert began_ms <= report["complete_until_ms"] <= ended_ms + 1000
    assert distkv.verify_backup(report["salvage"]).keys == len(DATA)
    assert old not in map(cluster_of, replacements)
    with shop.connect(1) as new:
        assert is_whole(new)
        assert len(shop.locks(1)) == 1
        until(lambda: new.health() and service.address(0) in [member.address for member in new.members()])
    until(lambda: "Recover" in caplog.text)


def test_several_partitions_return_with_the_last_cut_and_a_salvage(service, shop):
    shop.settings["partitions"] = 4
    with distkv.open(service.root / "first", **(shop.settings | {"drain_timeout": 30})) as first:
        first.put("archived", "yes")
    db, others = shop.start()
    spare = shop.serve(3)
    cluster_of(spare)
    until(db.health)
    write_everywhere(db)
    shop.destroy(others)
    archived = distkv.verify_backup(shop.archive).keys

    report = shop.report(service.address(3))
    assert (report["survivors"], report["from_survivor"], report["unsalvaged_partitions"]) == (2, False, [])
    assert cli("verify", report["salvage"]).returncode == 0
    for replacement in [shop.serve(n) for n in others]:
        cluster_of(replacement)
    with shop.connect(1) as new:
        assert (new.get("archived"), new.count()) == (b"yes", archived)
        until(lambda: new.health() and len(new.members()) == 4)
        assert cli("restore", report["salvage"], "--prefix", "key ", *shop.target(1)).returncode == 0
        assert is_whole(new)
    assert spare.poll() is None


def test_a_cluster_with_its_quorums_is_refused(service, shop):
    db, others = shop.start()
    shop.destroy({2: others[2]})
    refused = shop.recover(service.address(0))
    assert (refused.returncode, "has its quorums" in refused.stderr) == (1, True), refused.stderr
    db.put("still", "serving", timeout=30)


@pytest.mark.parametrize("cause", ["has no archive", "is not ephemeral"])
def test_other_clusters_are_referred_to_salvage(service, shop, cause):
    settings = {"ephemeral": True, "drain_timeout": 1} if cause == "has no archive" else {"archive": shop.archive}
    node = distkv.Node(service.dir(0), cluster_name="shop", secret_file=shop.secret_file, **settings)
    service.callback(abandon, node)
    refused = shop.recover(node.address)
    assert refused.returncode == 1
    assert cause in refused.stderr
    assert "distkv salvage" in refused.stderr
    node.client().put("still", "serving")


def test_an_unusable_archive_leaves_the_cluster_able_to_return(service, shop):
    db, others = shop.start()
    write_everywhere(db)
    for process in others.values():
        process.kill()
        process.wait()
    away = shop.archive.rename(service.root / "away")
    shop.archive.touch()
    assert shop.recover(service.address(0)).returncode == 1
    shop.archive.unlink()
    away.rename(shop.archive)
    # With one of the others, a quorum needs the survivor's vote.
    shop.serve(1)
    assert until(lambda: is_whole(db))


def test_a_halt_outlasts_a_crash_and_the_command_can_be_repeated(service, shop):
    processes = [shop.serve(n) for n in range(3)]
    (old,) = set(map(cluster_of, processes))
    with shop.connect(0) as db:
        wait_for_archive(db)
        survivor = next(member.id for member in db.members() if member.address == service.address(0))
        # A leader has applied what it acknowledges.
        db.transfer(0, survivor)
        until(lambda: any(load.id == survivor and load.leaders for load in db.ring().nodes))
        db.put_many(DATA)
    for process in processes[1:]:
        process.kill()
        process.wait()
    obstacle = shop.archive / f"salvage-{old}"
    obstacle.touch()
    failed = shop.recover(service.address(0))
    assert (failed.returncode, "run `distkv recover` again" in failed.stderr) == (1, True), failed.stderr

    processes[0].kill()
    processes[0].wait()
    assert [cluster_of(process) for process in [shop.serve(0), shop.serve(1)]] == [old, old]
    with shop.connect(1) as db, pytest.raises((distkv.UnavailableError, distkv.TimeoutError)):
        db.put("without", "a quorum", timeout=5)

    assert "run it again" in cli("health", *shop.target(0)).stdout

    obstacle.unlink()
    report = shop.report(service.address(0))
    assert (report["survivors"], report["from_survivor"]) == (2, True)
    shutil.rmtree(service.dir(2))
    assert cluster_of(shop.serve(2)) != old
    with shop.connect(2) as db:
        assert is_whole(db)
