"""get_many, put_many and batch: many keys in one call, and what became of each."""

import pickle
from collections import OrderedDict
from collections.abc import Iterator
from typing import Any

import distkv
import pytest

MIB = 1024 * 1024


def test_what_is_put_is_got(kv: distkv.Client, own: bytes) -> None:
    pairs = {own + bytes([n, 255 - n]): bytes([n]) * n for n in range(256)}
    revisions = kv.put_many(pairs)
    assert list(revisions) == list(pairs)
    assert all(type(revision) is int and revision > 0 for revision in revisions.values())
    assert kv.get_many(pairs) == pairs
    for key in list(pairs)[::64]:
        assert kv.get_entry(key) == distkv.Entry(pairs[key], revisions[key], "linearizable")


def test_answers_come_in_the_order_asked(kv: distkv.Client, own: bytes) -> None:
    keys = [own + str(n * 7919 % 100).encode() for n in range(100)]
    kv.put_many({key: b"" for key in keys[::2]})
    for asked in (keys, keys[::-1]):
        got = kv.get_many(asked)
        assert list(got) == asked
        assert got == {key: b"" if n % 2 == 0 else None for n, key in enumerate(keys)}


def test_keys_and_pairs_come_in_many_guises(kv: distkv.Client, own: bytes) -> None:
    key, text = own + b"caf\xc3\xa9", own.decode() + "café"
    expected = {key: "grün".encode()}
    for pairs in (
        {key: "grün"},
        OrderedDict([(text, "grün".encode())]),
        [(bytearray(key), memoryview("grün".encode()))],
        [[text, "grün"]],
        ((text, "grün") for _ in range(1)),
        {text: "grün"}.items(),
    ):
        kv.delete(key)
        assert list(kv.put_many(pairs)) == [key]  # type: ignore[arg-type]
        assert kv.get_many([key]) == expected
    for keys in ([text], (bytearray(key),), {key}, {text: 1}, iter([memoryview(key)])):
        assert kv.get_many(keys) == expected  # type: ignore[arg-type]


def test_nothing_is_nothing(kv: distkv.Client) -> None:
    assert kv.get_many([]) == {}
    assert kv.put_many({}) == {}
    assert kv.batch(iter(())) == []


def test_of_a_key_named_twice_the_last_counts(kv: distkv.Client, own: bytes) -> None:
    revisions = kv.put_many([(own, "first"), (own, "second")])
    assert kv.get_entry(own) == distkv.Entry(b"second", revisions[own], "linearizable")
    assert kv.get_many([own, own]) == {own: b"second"}


def test_a_batch_says_what_each_change_came_to(kv: distkv.Client, own: bytes) -> None:
    a, b, c = own + b"a", own + b"b", own + b"c"
    kv.put(b, "old")
    made = kv.batch([("put", a, b"1"), ("delete", b), ["delete", c], ("put", c.decode(), "")])  # type: ignore[list-item]
    assert (made[1], made[2]) == (True, False)
    assert [type(answer) for answer in made] == [int, bool, bool, int]
    assert kv.get_entry(a) == distkv.Entry(b"1", made[0], "linearizable")
    assert kv.get_entry(c) == distkv.Entry(b"", made[3], "linearizable")
    assert kv.get_many([a, b, c]) == {a: b"1", b: None, c: b""}


def test_changes_to_one_key_are_made_in_their_order(kv: distkv.Client, own: bytes) -> None:
    made = kv.batch([("put", own, "1"), ("delete", own), ("delete", own), ("put", own, "2")])
    assert made[1:3] == [True, False]
    assert kv.get(own) == b"2"


def test_reads_of_many_may_be_stale_or_near(kv: distkv.Client, own: bytes) -> None:
    keys = [own + b"%d" % n for n in range(20)]
    # A stale read may miss a part of a transaction that has just committed.
    kv.put_many({key: key for key in keys}, by_partition=True)
    expected = {key: key for key in keys}
    assert kv.get_many(keys, consistency="stale") == expected
    assert kv.get_many(keys, consistency="lease", prefer="nearest") == expected
    assert kv.get_many(keys, prefer="nearest", timeout=30) == expected


@pytest.mark.parametrize("bad", ["keys", b"keys", bytearray(b"keys"), memoryview(b"keys")])
def test_one_key_is_not_taken_for_many(db: distkv.Client, bad: Any) -> None:
    with pytest.raises(TypeError, match=f"iterable of keys, not one `{type(bad).__name__}`"):
        db.get_many(bad)


@pytest.mark.parametrize("bad", [None, 5, object()])
def test_what_cannot_be_iterated(db: distkv.Client, bad: Any) -> None:
    for call in (db.get_many, db.put_many, db.batch):
        with pytest.raises(TypeError, match="not iterable"):
            call(bad)


@pytest.mark.parametrize(
    ("bad", "named"),
    [
        (["ab"], "pair must be a tuple of a key and a value, not `str`"),
        ([("k",)], "pair must be a tuple of a key and a value, not `tuple` of 1"),
        ([["k", "v", "w"]], "pair must be a tuple of a key and a value, not `list` of 3"),
        ([{"k": "v"}], "not `dict`"),
        ([("k", 1)], "value must be bytes, .*not `int`"),
        ({1: "v"}, "key must be bytes, .*not `int`"),
        ({"k": None}, "value must be bytes, .*not `NoneType`"),
    ],
)
def test_pairs_of_the_wrong_shape(db: distkv.Client, bad: Any, named: str) -> None:
    with pytest.raises(TypeError, match=named):
        db.put_many(bad)
    assert db.get("k") is None


@pytest.mark.parametrize(
    "bad",
    ["put", (), ("put", "k"), ("put", "k", "v", "w"), ("delete",), ("delete", "k", "v"), (1, "k"), None],
)
def test_a_change_of_the_wrong_shape(db: distkv.Client, bad: Any) -> None:
    shape = r"a change must be \(\"put\", key, value\) or \(\"delete\", key\), not"
    with pytest.raises(TypeError, match=f"{shape} `{type(bad).__name__}`"):
        db.batch([("put", "k", "v"), bad])
    assert db.get("k") is None


def test_a_change_that_is_not_known(db: distkv.Client) -> None:
    bad: Any = ("append", "k", "v")
    with pytest.raises(distkv.InvalidArgumentError, match="change=`append` allowed=`put, delete, and in a commit add`"):
        db.batch([bad])


def test_what_iterating_raises_comes_out(db: distkv.Client) -> None:
    def broken(first: Any) -> Iterator[Any]:
        yield first
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        db.get_many(broken("broken"))
    with pytest.raises(ZeroDivisionError):
        db.put_many(broken(("broken", "v")))
    with pytest.raises(ZeroDivisionError):
        db.batch(broken(("put", "broken", "v")))
    assert db.get("broken") is None


def test_what_is_too_much_is_refused_as_a_whole(db: distkv.Client) -> None:
    many = [f"much {n}" for n in range(10_001)]
    with pytest.raises(distkv.TooLargeError, match="keys=`10001` limit=`10000`") as caught:
        db.get_many(many)
    assert caught.value.answers is None
    with pytest.raises(distkv.TooLargeError, match="operations=`10001` limit=`10000`") as caught:
        db.put_many((key, "") for key in many)
    assert caught.value.answers is None
    with pytest.raises(distkv.TooLargeError, match="batch is too large") as caught:
        db.batch([("put", key, bytes(6 * MIB)) for key in many[:3]])
    assert caught.value.answers is None
    assert set(db.get_many(many[:3]).values()) == {None}


def test_as_much_as_is_allowed(db: distkv.Client) -> None:
    keys = [f"most {n}" for n in range(10_000)]
    assert len(db.put_many(((key, key) for key in keys), timeout=60)) == 10_000
    assert db.get_many(keys, timeout=60) == {key.encode(): key.encode() for key in keys}
    assert all(db.batch([("delete", key) for key in keys], timeout=60))


def test_values_that_are_too_much_together(db: distkv.Client) -> None:
    db.put("small", "")
    db.put("big", bytes(8 * MIB), timeout=30)
    # 32 times 8 MiB are just what one answer may hold.
    with pytest.raises(distkv.TooLargeError, match="request fewer keys"):
        db.get_many(["small"] + ["big"] * 40, timeout=60)
    with pytest.raises(distkv.TooLargeError, match="failed=`8` of=`41`") as caught:
        db.get_many(["small"] + ["big"] * 40, by_partition=True, timeout=60)
    answers = caught.value.answers
    assert isinstance(answers, dict)
    assert list(answers) == [b"small", b"big"]
    assert answers[b"small"] == b""
    assert isinstance(answers[b"big"], distkv.TooLargeError)


def failures(raised: distkv.Error, answers: list[Any]) -> int:
    """How many of the answers are failures: some but not all, the first of which was raised."""
    failed = [answer for answer in answers if isinstance(answer, distkv.Error)]
    assert 0 < len(failed) < len(answers)
    assert f"failed=`{len(failed)}` of=`{len(answers)}`" in str(raised)
    assert type(raised) is type(failed[0])
    for failure in failed:
        assert isinstance(failure, (distkv.UnavailableError, distkv.TimeoutError))
        assert failure.answers is None and "failed=" not in failure.message
    return len(failed)


def test_reads_of_which_some_fail(partly: distkv.Client) -> None:
    with pytest.raises(distkv.Error) as caught:
        partly.get_many(map(str, range(64)), by_partition=True, timeout=1)
    answers = caught.value.answers
    assert isinstance(answers, dict)
    assert list(answers) == [str(n).encode() for n in range(64)]
    failures(caught.value, list(answers.values()))
    for key, answer in answers.items():
        assert isinstance(answer, distkv.Error) or answer == b"before " + key
    again = pickle.loads(pickle.dumps(caught.value))
    assert list(again.answers) == list(answers)


def test_writes_of_which_some_fail(partly: distkv.Client) -> None:
    with pytest.raises(distkv.Error) as caught:
        partly.put_many({f"new {n}": str(n) for n in range(64)}, by_partition=True, timeout=1)
    answers = caught.value.answers
    assert isinstance(answers, dict)
    assert list(answers) == [f"new {n}".encode() for n in range(64)]
    failed = failures(caught.value, list(answers.values()))
    put = {key: answer for key, answer in answers.items() if type(answer) is int}
    assert len(put) == 64 - failed
    for n in range(64):
        if f"new {n}".encode() in put:
            entry = partly.get_entry(f"new {n}", timeout=30)
            assert entry is not None
            assert (entry.value, entry.revision) == (str(n).encode(), put[f"new {n}".encode()])


def test_changes_of_which_some_fail(partly: distkv.Client) -> None:
    changes: list[Any] = [("put", f"changed {n}", "") for n in range(32)]
    changes += [("delete", f"changed {n}") for n in range(32)]
    with pytest.raises(distkv.Error) as caught:
        partly.batch(changes, by_partition=True, timeout=1)
    answers = caught.value.answers
    assert isinstance(answers, list)
    assert failures(caught.value, answers) % 2 == 0
    for put, deleted in zip(answers[:32], answers[32:], strict=True):
        assert (type(put), deleted) == (int, True) or type(put) is type(deleted)
