"""The backups that a cluster takes by itself."""

import distkv
import pytest
from instances import DATA, cluster_of, together, until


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


@pytest.fixture
def last_backup(service):
    """The last backup of a cluster that has ended."""
    backups = service.root / "backups"
    with distkv.open(service.root / "lost", ephemeral=True, backup_dir=backups) as db:
        until(lambda: numbers(backups))
        db.put_many(DATA)
    last = max(backups.glob("*.backup"))
    assert distkv.verify_backup(last).keys == len(DATA), "the last member takes a backup"
    return last


@pytest.mark.parametrize("on_disk", [True, False])
def test_a_new_cluster_beside_backups_is_refused_until_they_are_moved(service, last_backup, on_disk):
    def new_cluster():
        return distkv.Node(service.dir(0) if on_disk else None, backup_dir=last_backup.parent)

    for _ in range(2):
        with pytest.raises(distkv.InvalidArgumentError, match=rf"distkv restore.*move them.*{last_backup.name}"):
            new_cluster()
    last_backup.parent.rename(service.root / "moved")
    with new_cluster() as node, node.client() as db:
        db.restore(service.root / "moved" / last_backup.name)
        assert dict(db.scan()) == DATA


def test_a_restored_cluster_starts_beside_the_backups(service, last_backup):
    assert service.run("restore", last_backup, "--data-dir", service.dir(0)).wait() == 0
    with distkv.open(service.dir(0), backup_dir=last_backup.parent) as db:
        assert dict(db.scan()) == DATA


def test_a_damaged_backup_is_not_taken_for_none(service, last_backup):
    last_backup.write_bytes(last_backup.read_bytes()[:20])
    with pytest.raises(distkv.UnavailableError, match=rf"cannot tell.*{last_backup.name}"):
        distkv.open(service.dir(0), backup_dir=last_backup.parent)


@pytest.mark.parametrize("sharing", [1, 3])
def test_waiting_peers_create_no_cluster_beside_backups(service, last_backup, sharing):
    def start(n):
        backups = last_backup.parent if n < sharing else service.root / f"backups {n}"
        with pytest.raises(distkv.Error) as refusal:
            service.node(n, backup_dir=backups, start_timeout=5)
        return str(refusal.value)

    assert any(last_backup.name in error for error in together(start, range(3)))


def test_a_program_without_logging_is_warned(tmp_path, monkeypatch, run):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()
    done = run("""
        import distkv, time
        with distkv.open("data", backup_dir="file/backups") as db:
            while (report := db.health_report()) and report.backup_age_ms is None:
                time.sleep(0.05)
            print(report)
    """)
    assert done.stderr.count("scheduled backup failed") == 1, done.stderr
    assert "scheduled backup failed" in done.stdout


def test_a_url_or_an_ambiguous_interval_is_refused(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(distkv.InvalidArgumentError, match="backup_dir is a URL"):
        distkv.open("data", backup_dir="s3://bucket/shop")
    with pytest.raises(TypeError, match="'m' for minutes"):
        distkv.open("data", backup_dir="backups", backup_interval="10M")
    assert not list(tmp_path.iterdir())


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
