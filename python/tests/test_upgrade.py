"""A store that is opened alone finalizes through its own client."""

import json

import distkv


def test_a_store_keeps_its_format_until_it_is_finalized(tmp_path):
    identity = tmp_path / "identity.json"
    distkv.Node(tmp_path, feature_level=0).close()
    with distkv.open(tmp_path) as db:
        db["before"] = "0"
        assert json.loads(identity.read_text())["format"] == 1
        identity.chmod(0o640)
        db.finalize_upgrade()
        db["after"] = "1"
    assert json.loads(identity.read_text())["format"] == 19
    assert identity.stat().st_mode & 0o777 == 0o640
    with distkv.open(tmp_path) as db:
        assert (db["before"], db["after"]) == (b"0", b"1")
