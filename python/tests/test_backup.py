"""A backup is verified and restored both ways with its keys and revisions."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path

import distkv
import pytest
from conftest import Run, succeeded
from distkv import aio
from test_interrupt import FRAME

KEYS = [f"key/{number}" for number in range(20)]
FLOOR = 1 << 60


@pytest.fixture
def source() -> Iterator[distkv.Client]:
    with distkv.Node(partitions=2) as node, node.client() as client:
        for key in KEYS:
            client.put(key, key)
        yield client


def check_restored(restored: distkv.Client, source: distkv.Client) -> None:
    assert list(restored) == list(source)
    assert [restored.get_entry(key) for key in KEYS] == [source.get_entry(key) for key in KEYS]
    assert restored.put("new", "value") > FLOOR


def test_backup_and_restore(source: distkv.Client, tmp_path: Path) -> None:
    path = tmp_path / "store.backup"
    info = source.backup(path)
    assert (info.keys, info.partitions, info.file_bytes) == (len(KEYS), 2, path.stat().st_size)
    assert distkv.verify_backup(str(path)) == info

    with distkv.Node() as node, node.client() as restored:
        assert restored.restore(path, revision_floor=FLOOR, timeout=30) == info
        check_restored(restored, source)

    assert distkv.restore(path, tmp_path / "data", partitions=4, replication_factor=1, revision_floor=FLOOR) == info
    with distkv.open(tmp_path / "data") as restored:
        assert (restored.status().partitions, restored.status().replication_factor) == (4, 1)
        check_restored(restored, source)


@pytest.mark.parametrize("keep", [False, True])
def test_a_backup_with_tokens_needs_a_choice(source: distkv.Client, tmp_path: Path, keep: bool) -> None:
    path = tmp_path / "store.backup"
    source.create_token("root")
    source.backup(path)

    with distkv.Node() as node, node.client() as restored:
        without_tokens = restored.access_list()
        expected = source.access_list() if keep else without_tokens
        with pytest.raises(distkv.InvalidArgumentError, match="keep_tokens"):
            restored.restore(path, timeout=30)
        restored.restore(path, keep_tokens=keep, timeout=30)
        assert restored.access_list() == expected

    with pytest.raises(distkv.InvalidArgumentError, match="keep_tokens"):
        distkv.restore(path, tmp_path / "data")
    assert not (tmp_path / "data").exists()
    distkv.restore(path, tmp_path / "data", keep_tokens=keep)
    with distkv.open(tmp_path / "data") as restored:
        assert restored.access_list() == expected


def test_backup_and_restore_with_asyncio(source: distkv.Client, tmp_path: Path) -> None:
    path = tmp_path / "store.backup"

    async def main(empty: distkv.Client) -> None:
        info = await aio.Client(source).backup(path, rate=0, timeout=30)
        assert info.keys == len(KEYS)
        assert await aio.verify_backup(path) == info
        assert await aio.Client(empty).restore(path, revision_floor=FLOOR) == info
        assert await aio.restore(path, tmp_path / "data", partitions=4, revision_floor=FLOOR) == info
        os.truncate(path, info.file_bytes - 1)
        with pytest.raises(distkv.CorruptionError):
            await aio.verify_backup(path)

    with distkv.Node() as node, node.client() as restored:
        asyncio.run(main(restored))
        check_restored(restored, source)
    with distkv.open(tmp_path / "data") as restored:
        assert restored.status().partitions == 4
        check_restored(restored, source)


def test_errors(source: distkv.Client, tmp_path: Path) -> None:
    path = tmp_path / "store.backup"
    with pytest.raises(distkv.InvalidArgumentError, match="rate"):
        source.backup(path, rate=-1)
    info = source.backup(path)
    with pytest.raises(distkv.InvalidArgumentError):
        source.restore(path)
    os.truncate(path, info.file_bytes - 1)
    with pytest.raises(distkv.CorruptionError):
        distkv.verify_backup(path)
    with pytest.raises(distkv.CorruptionError):
        distkv.restore(path, tmp_path / "data")


def test_ctrl_c_cancels_a_backup(run: Run, tmp_path: Path) -> None:
    program = """
with distkv.Node() as node, node.client() as db:
    for number in range(16):
        db.put(str(number), os.urandom(1 << 20))
    def blocked():
        db.backup(sys.argv[1], rate=1 << 20)
    expect_interrupt(blocked)
"""
    path = tmp_path / "store.backup"
    assert float(succeeded(run(FRAME + program, str(path)))) < 2
    assert not path.exists()
