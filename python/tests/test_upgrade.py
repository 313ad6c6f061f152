"""The feature level of a store that is opened alone."""

import json

import distkv
import pytest


def test_finalizing_keeps_the_data_and_reaches_the_supported_level(tmp_path):
    identity = tmp_path / "identity.json"
    distkv.Node(tmp_path, feature_level=18).close()
    with distkv.open(tmp_path) as db:
        db["before"] = "0"
        assert db.upgrade_status().level == 18
        assert json.loads(identity.read_text())["format"] == 19
        identity.chmod(0o640)
        db.finalize_upgrade()
        db["after"] = "1"
    assert json.loads(identity.read_text())["format"] == 20
    assert identity.stat().st_mode & 0o777 == 0o640
    with distkv.open(tmp_path) as db:
        assert (db["before"], db["after"]) == (b"0", b"1")
        status = db.upgrade_status()
        assert [member.supported for member in status.members] == [status.level]


@pytest.mark.parametrize("level", [0, 17, 200])
def test_another_feature_level_is_refused(level):
    with pytest.raises(distkv.InvalidArgumentError, match="feature_level"):
        distkv.Node(feature_level=level)
