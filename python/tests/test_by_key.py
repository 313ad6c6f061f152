"""The results of multi-key calls accept the keys as they were given."""

import asyncio
import copy
import pickle

import distkv
import pytest
from distkv import aio


def test_str_and_bytes_find_the_same_entry(db: distkv.Client) -> None:
    assert db.put_many({"é": "1"})["é"] > 0
    keys = ["é", "absent"]
    assert type(pickle.loads(pickle.dumps(db.get_many(keys)))) is dict
    for found in (
        db.get_many(keys),
        db.get_many(keys).copy(),
        copy.deepcopy(db.get_many(keys)),
        db.transact(lambda tx: tx.get_many(keys)),
        asyncio.run(aio.Client(db).get_many(keys)),
    ):
        assert isinstance(found, dict)
        assert found["é"] == found["é".encode()] == found.get("é") == found.setdefault("é", b"") == b"1"
        assert repr(found) == repr({"é".encode(): b"1", b"absent": None})
        assert ["absent" in found, "other" in found, "\ud800" in found] == [True, False, False]
        with pytest.raises(KeyError, match=r"^'other'$"):
            found["other"]
        del found["absent"]
        assert (found.pop("é"), found.pop("é", 0), found) == (b"1", 0, {})


def test_the_answers_of_a_failure_accept_str(partly: distkv.Client) -> None:
    with pytest.raises(distkv.Error) as caught:
        partly.get_many(map(str, range(64)), by_partition=True, timeout=0.3)
    assert isinstance(caught.value.answers, distkv.ByKey)
    assert "0" in caught.value.answers
