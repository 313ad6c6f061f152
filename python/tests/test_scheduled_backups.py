"""The backups that a cluster takes by itself."""

import shutil

import distkv
import pytest
from instances import DATA, cluster_of, until


def numbers(directory):
    return sorted(int(path.stem.rsplit("-", 1)[1]) for path in directory.glob("*.backup"))


def test_members_take_one_series_of_backups_and_outlive_each_other(service):
    backups = service.root / "backups"
    nodes = service.three(ephemeral=True, backup_dir=backups, backup_interval=0.3, backup_keep=2)
    for node in nodes:
        latest = until(lambda: numbers(backups))[-1]
        until(lambda latest=latest: len(kept := numbers(backups)) == 2 and latest < kept[0] < kept[1])
        node.close()
    assert distkv.verify_backup(max(backups.glob("*.backup"))).keys == len(DATA)


def test_a_failed_backup_deletes_nothing_and_fails_health_until_one_succeeds(service):
    backups = service.root / "backups"
    settings = {"backup_dir": backups, "backup_keep": 1}
    with distkv.open(service.dir(0), **settings):
        (first,) = until(lambda: list(backups.glob("*.backup")))
    obstacle = first.with_suffix(".backup.part")
    obstacle.mkdir()
    with distkv.open(service.dir(0), backup_interval=0.3, **settings) as db:
        until(lambda: any("scheduled backup failed" in problem for problem in db.health().problems))
        distkv.verify_backup(first)
        obstacle.rmdir()
        until(db.health)
        assert not first.exists()


def warnings(db):
    return " ".join(db.health_report().warnings)


@pytest.mark.parametrize("on_disk", [True, False])
def test_a_new_cluster_beside_backups_warns_until_they_are_restored(service, on_disk):
    backups = service.root / "backups"
    with distkv.open(service.dir(0), ephemeral=True, backup_dir=backups) as db:
        until(lambda: numbers(backups))
        db.put_many(DATA)
        with db.lock("job") as lock:
            token = lock.token
    last = max(backups.glob("*.backup"))
    assert distkv.verify_backup(last).keys == len(DATA), "the last member takes a backup"

    def new_cluster():
        shutil.rmtree(service.dir(0), ignore_errors=True)
        return distkv.Node(service.dir(0) if on_disk else None, backup_dir=backups)

    with new_cluster() as node, node.client() as db:
        until(lambda: f"distkv restore BACKUP_DIR/{last.name} --online" in warnings(db))
        assert db.health()
        with db.lock("job") as lock:
            assert lock.token > token
    with new_cluster() as node, node.client() as db:
        until(lambda: last.name in warnings(db))
        db.restore(last)
        assert dict(db.scan()) == DATA
        until(lambda: "restore" not in warnings(db))


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ("backup_dir='file/backups'", "scheduled backup failed"),
        ("backup_dir='s3://bucket/shop'", "looks like a URL"),
        ("backup_dir='backups', backup_interval='10M'", "means months"),
    ],
)
def test_a_program_without_logging_is_warned(tmp_path, monkeypatch, run, settings, warning):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()
    done = run(f"""
        import distkv, time
        with distkv.open("data", {settings}) as db:
            while (report := db.health_report()) and report.backup_age_ms is None:
                time.sleep(0.05)
            print(report)
    """)
    assert done.stderr.count(warning) == 1, done.stderr
    assert warning in done.stdout or "months" in warning


def test_the_survivor_of_a_lost_quorum_is_salvaged_while_it_runs(service):
    join = ",".join(map(service.address, range(3)))
    nodes = [service.serve(n, "--ephemeral", "--join", join, "--bootstrap-expect", 3) for n in range(3)]
    assert len({cluster_of(node) for node in nodes}) == 1
    with distkv.connect(join, timeout=30) as db:
        db.put_many(DATA)
        until(db.health)
    with distkv.connect(service.address(0)) as db:
        until(lambda: all(db.get(key, consistency="stale") for key in DATA))
    for node in nodes[1:]:
        node.kill()
    out = service.root / "salvaged.dkv"

    def salvaged():
        salvage = service.run("salvage", service.dir(0), "--out", out)
        report = salvage.stdout.read()
        assert salvage.wait() == 0
        assert "a node is running" in report
        return distkv.verify_backup(out).keys

    assert salvaged() == len(DATA)
    assert nodes[0].poll() is None


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"backup_interval": 60}, "need backup_dir"),
        ({"backup_dir": "backups", "backup_keep": 0}, "backup_keep"),
        ({"backup_dir": "backups", "backup_interval": 0}, "backup_interval"),
        ({"backup_dir": "data/backups", "ephemeral": True}, "outlives the instance"),
    ],
)
def test_settings_that_would_keep_no_backup_are_refused(tmp_path, monkeypatch, settings, message):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(distkv.InvalidArgumentError, match=message):
        distkv.open("data", **settings)
