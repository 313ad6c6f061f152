"""The backups that a cluster takes by itself."""

import distkv
import pytest
from instances import DATA, until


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
