"""What applications would otherwise write themselves: keys from parts, pages, and clients in process pools."""

import multiprocessing
import pickle
from concurrent.futures import ProcessPoolExecutor

import distkv
import pytest


@pytest.fixture
def node():
    """A new one for each test."""
    with distkv.Node(partitions=4) as node:
        yield node


def test_a_tenant_stays_in_its_own_prefix(db):
    for tenant in "a", "a/b", "ab", "a%2Fb":
        db.put(distkv.key("tickets", tenant, 1), tenant)
    for tenant in "a", "a/b", "ab", "a%2Fb":
        [(key, value)] = db.scan(distkv.key("tickets", tenant))
        assert (distkv.key_parts(key), value.decode()) == (("tickets", tenant, 1), tenant)


def test_integers_sort_by_value():
    numbers = [-(2**63), -100, -42, -9, -1, 0, 9, 10, 42, 2**63 - 1]
    assert sorted(numbers, key=distkv.key) == numbers


@pytest.mark.parametrize("reverse", [False, True])
def test_pages_continue_after_a_key(kv, own, reverse):
    keys = [own + suffix for suffix in (b"a", b"a\0", b"aa", b"b", b"c")]
    kv.put_many(dict.fromkeys(keys, ""))
    found, cursor = [], None
    while page := list(kv.scan(own, after=cursor, reverse=reverse, limit=2, keys_only=True)):
        found += page
        cursor = page[-1]
    assert found == sorted(keys, reverse=reverse)


def test_scans_and_get_many_return_revisions(kv, own):
    revision = kv.put(own, "value")
    assert list(kv.scan(own, revisions=True)) == [(own, b"value", revision)]
    assert list(kv.scan(own, keys_only=True, revisions=True)) == [(own, revision)]
    assert kv.get_many([own], revisions=True)[own].revision == revision


def test_a_transaction_reads_like_a_client(db):
    def register(tx):
        tx.put_many({"a": "1", "b": "2"})
        with pytest.raises(distkv.ConflictError):
            tx.put("a", "3", if_absent=True)
        tx.put("c", "4", if_absent=True)
        return "a" in tx, "d" in tx, tx.get("d", 0)

    assert db.transact(register) == (True, False, 0)
    assert dict(db.scan()) == {b"a": b"1", b"b": b"2", b"c": b"4"}


def test_each_store_in_memory_is_new():
    with distkv.connect(":memory:") as first, distkv.connect(":memory:") as second:
        first.put("key", "value")
        assert (len(first), len(second)) == (1, 0)
    with pytest.raises(distkv.InvalidArgumentError, match="use connect"):
        distkv.open(":memory:")


def visit(db):
    return db.increment("visits")


def test_a_client_is_passed_to_a_process_pool(tmp_path):
    context = multiprocessing.get_context("spawn")
    with distkv.connect(str(tmp_path)) as db, ProcessPoolExecutor(2, context) as pool:
        assert sorted(pool.map(visit, [db] * 6)) == [1, 2, 3, 4, 5, 6]


def test_a_task_fails_if_its_client_cannot_connect():
    with distkv.Node() as node, distkv.connect(node.address, timeout=0.5) as db:
        node.close()
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            for task in visit, len:
                with pytest.raises(distkv.UnavailableError):
                    pool.apply_async(task, [db]).get(60)


def test_a_client_that_cannot_connect_again_is_not_pickled():
    with distkv.connect(":memory:") as db, pytest.raises(TypeError, match="cannot be pickled"):
        pickle.dumps(db)
