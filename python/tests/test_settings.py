"""The keywords of nodes and clients come from the core's table of settings."""

import asyncio
import inspect
from pathlib import Path

import distkv
import pytest
from distkv import _native, _settings, aio


def test_typed_dicts_match_the_table() -> None:
    assert {"data_dir", *_settings.Settings.__annotations__} == dict(_native.NODE_SETTINGS).keys()
    assert {"timeout", *_settings.ClientSettings.__annotations__} == dict(_native.CLIENT_SETTINGS).keys()


def test_help_lists_every_setting() -> None:
    for name, _ in _native.NODE_SETTINGS:
        assert f"\n{name}: " in inspect.getdoc(distkv.Node)


def test_the_defaults_in_the_signature_are_accepted() -> None:
    parameters = inspect.signature(distkv.Node).parameters.values()
    distkv.Node(**{parameter.name: parameter.default for parameter in parameters}).close()


def test_open_takes_node_settings(tmp_path: Path) -> None:
    with distkv.open(tmp_path / "sync", partitions=2) as db:
        assert db.status().partitions == 2

    async def partitions() -> int:
        async with aio.open(tmp_path / "aio", partitions=1) as db:
            return (await db.status()).partitions

    assert asyncio.run(partitions()) == 1


def test_bad_keywords_are_named(node: distkv.Node, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match=r"connect.*'zone'.*timeout"):
        distkv.connect(node.address, zone="east")
    with pytest.raises(TypeError, match=r"open.*'data_dir'"):
        distkv.open(tmp_path, data_dir=tmp_path)
    with pytest.raises(TypeError, match="'join'"):
        distkv.Node(join=None)
