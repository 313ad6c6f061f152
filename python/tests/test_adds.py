"""`add` changes a counter in a transaction without reading it."""

from concurrent.futures import ThreadPoolExecutor

import distkv
import pytest

LARGEST = 2**63 - 1


@pytest.fixture
def node():
    """A new one for each test."""
    with distkv.Node(partitions=4) as node:
        yield node


def test_transactions_that_add_to_one_key_run_once(kv, own):
    runs = []

    def create(number):
        def write(tx):
            runs.append(number)
            tx.put(b"%srow/%d" % (own, number), "")
            tx.add(own + b"rows")

        kv.transact(write, timeout=30)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(100)))
    assert kv.get(own + b"rows") == b"100"
    assert sorted(runs) == list(range(100))


def test_later_calls_see_the_sum_or_replace_it(db):
    db.put_many({"read": "10", "scanned": "10", "replaced": "10"})

    def change(tx):
        for key in "read", "scanned", "replaced", "absent":
            tx.add(key, 5)
        tx.put("replaced", "1")
        tx.add("absent", -7)
        return tx.get("read"), tx.scan("s")

    assert db.transact(change) == (b"15", [(b"scanned", b"15")])
    assert dict(db.scan()) == {b"absent": b"-2", b"read": b"15", b"replaced": b"1", b"scanned": b"15"}


def test_the_key_keeps_its_ttl(db):
    db.put("visits", "1", ttl=600)
    db.commit([], [("add", "visits", 2)])
    assert db.get("visits") == b"3"
    assert 0 < db.ttl("visits").remaining <= 600


@pytest.mark.parametrize("value", [b"text", b"%d" % LARGEST])
def test_a_failed_add_commits_nothing(kv, own, value):
    kv.put(own, value)
    with pytest.raises(distkv.InvalidArgumentError):
        kv.commit([], [("put", own + b"row", ""), ("add", own, 1)])
    assert dict(kv.scan(own)) == {own: value}


def test_an_overflow_fails_the_commit_although_the_function_ignores_it(db):
    db.put("counter", str(LARGEST))

    def change(tx):
        tx.add("counter", 1)
        with pytest.raises(distkv.InvalidArgumentError):
            tx.get("counter")
        tx.add("counter", -5)

    with pytest.raises(distkv.InvalidArgumentError):
        db.transact(change)
    assert int(db["counter"]) == LARGEST
