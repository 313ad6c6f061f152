"""A store stays where it was opened."""

import distkv


def test_chdir_and_a_changed_symlink_do_not_move_the_store(tmp_path, monkeypatch):
    first, second, link = tmp_path / "first", tmp_path / "second", tmp_path / "current"
    first.mkdir()
    second.mkdir()
    link.symlink_to(first)
    monkeypatch.chdir(tmp_path)
    with distkv.open("current/data") as db:
        monkeypatch.chdir(second)
        link.unlink()
        link.symlink_to(second)
        db["key"] = "value"
    assert list(second.iterdir()) == []
    with distkv.open(first / "data") as db:
        assert db["key"] == b"value"
