"""A client is a MutableMapping, and the asyncio client has the methods of one."""

import asyncio
import unittest
from collections import defaultdict
from collections.abc import MutableMapping
from concurrent.futures import ThreadPoolExecutor

import distkv
import pytest
from distkv import aio

CAPITALS = {b"at": b"Vienna", b"fr": b"Paris"}


@pytest.fixture(params=["embedded", "thin"])
def store(request, node):
    with node.client() if request.param == "embedded" else distkv.connect(node.address, timeout=30) as client:
        client.clear()
        yield client


@pytest.mark.parametrize(
    "use",
    [
        "dict(m), {**m}, len(m), list(m), list(reversed(m))",
        "m.get(b'at', 1), m.get(b'xx', 1), m.get(b'xx')",
        "[(list(view), list(reversed(view)), len(view)) for view in (m.keys(), m.values(), m.items())]",
        "m.keys() & {b'at', b'xx'}, (b'at', b'Vienna') in m.items(), b'Paris' in m.values(), b'at' in m.values()",
        "m.pop(b'at'), m.pop(b'at', None), m.pop(b'fr', 1)",
        "m.setdefault(b'at', b'Graz'), m.setdefault(b'it', b'Rome')",
        "m.update({b'at': b'Graz'}), m.update([(b'it', b'Milan'), [b'it', b'Rome']]), m.update()",
        "m.clear(), len(m)",
    ],
)
def test_a_client_does_what_a_dict_does(store, use):
    store.put_many(CAPITALS)
    model = dict(CAPITALS)
    assert eval(use, {"m": store}) == eval(use, {"m": model})
    assert dict(store.items()) == model


def test_a_client_is_recognized_as_a_mapping(store):
    assert isinstance(store, MutableMapping)
    store.update(at="Vienna")
    match store:
        case {"at": capital}:
            assert capital == b"Vienna"
        case _:
            pytest.fail("the pattern did not match")


def test_truth_and_hash_do_not_depend_on_the_contents(node):
    with node.client() as first, node.client() as second:
        first.clear()
        assert first
        names = {first: "first", second: "second"}
        first["key"] = "value"
        assert first != second
    assert first and first == first and first != second and first != "first"
    assert (names[first], names[second], hash(first)) == ("first", "second", object.__hash__(first))


def test_a_client_equals_another_mapping_with_its_contents(store):
    assert store == {}
    store.update(CAPITALS)
    assert store == CAPITALS == store == distkv.Map(store) == store
    for other in ({}, {**CAPITALS, b"it": b"Rome"}, {**CAPITALS, b"at": b"Graz"}, defaultdict(bytes), list(CAPITALS)):
        assert store != other and other != store


def test_views_read_when_they_are_used(node):
    with node.client() as db:
        db.clear()
        views = db.keys(), db.values(), db.items()
        db["a"] = "1"
        assert [list(view) for view in views] == [[b"a"], [b"1"], [(b"a", b"1")]]
        db.update((f"key/{n:05}", "") for n in range(30_000))
        items = iter(db.items())
        assert next(items) == (b"a", b"1")
        db["later"] = "2"
        assert list(items)[-1] == (b"later", b"2")


def test_update_has_no_size_limit(store):
    store.update((str(n), "") for n in range(10_001))
    store.update({f"large/{n}": bytes(6 << 20) for n in range(3)}, timeout=60)
    assert len(store) == 10_004 and "timeout" not in store


def test_both_forms_of_update(store):
    assert store.update({"a": "1"}, b="2") is None
    assert store.update("a", lambda value: value + b"0") == store.get_entry("a").revision
    assert store.update(key="b", change=lambda value: value + b"0", timeout=30) == store.get_entry("b").revision
    for call, message in [
        (lambda: store.update("a"), "'change'"),
        (lambda: store.update(key="a", function=bytes), "'change'"),
        (lambda: store.update(change=bytes), "'key'"),
        (lambda: store.update("a", bytes, timout=1), "'timout'"),
        (lambda: store.update(["ab"]), "item of other"),
        (lambda: store.update(5), "other must be"),
        (lambda: store.update(c=3), "value must be"),
        (lambda: store.setdefault("c", None), "default must be"),
    ]:
        with pytest.raises(TypeError, match=message):
            call()
    assert store == {b"a": b"10", b"b": b"20"}


def test_concurrent_calls_are_atomic(store):
    keys = [b"%02d" % n for n in range(40)]
    with ThreadPoolExecutor(4) as pool:
        chosen = list(pool.map(lambda n: {key: store.setdefault(key, str(n)) for key in keys}, range(4)))
        assert all(store == seen for seen in chosen)
        popped = pool.map(lambda _: [key for key in keys[:20] if store.pop(key, None)], range(4))
        assert sorted(key for some in popped for key in some) == keys[:20]
        assert sorted(pool.map(lambda _: store.popitem(), range(20))) == list(chosen[0].items())[20:]
    with pytest.raises(KeyError):
        store.popitem()


def test_the_mapping_tests_of_cpython(store):
    mapping_tests = pytest.importorskip("test.mapping_tests", reason="cpython-tests: this Python lacks them")

    # As for os.environ, there is one object, which each test empties.
    class Protocol(mapping_tests.BasicTestMappingProtocol):
        def _reference(self):
            return {b"1": b"2", b"key1": b"value1", b"key2": b"value2"}

        def _empty_mapping(self):
            store.clear()
            return store

    result = unittest.TestResult()
    unittest.defaultTestLoader.loadTestsFromTestCase(Protocol).run(result)
    assert (result.testsRun, result.errors) == (14, [])
    # An empty client is true.
    assert [test.id().rpartition(".")[2] for test, _ in result.failures] == ["test_bool"]


def test_the_asyncio_client_has_the_methods(store):
    async def main():
        db = aio.Client(store)
        assert await db.update(CAPITALS, it="Rome") is None
        assert [key async for key in db.keys()] == [b"at", b"fr", b"it"]  # noqa: SIM118
        assert [value async for value in db.values()] == [b"Vienna", b"Paris", b"Rome"]
        assert (await db.get("it", 1), await db.get("xx", 1)) == (b"Rome", 1)
        assert (await db.pop("it"), await db.pop("it", 1)) == (b"Rome", 1)
        assert {key: value async for key, value in db.items()} == CAPITALS
        assert sorted(await asyncio.gather(db.popitem(), db.popitem())) == list(CAPITALS.items())
        for missing in (db.popitem(), db.pop("at")):
            with pytest.raises(KeyError):
                await missing
        chosen = await asyncio.gather(*(db.setdefault("key", str(n)) for n in range(8)))
        assert set(chosen) == {await db.get("key")}
        await db.clear()
        assert await db.count() == 0

    asyncio.run(main())


@pytest.mark.parametrize("use", ["dict(m)", "{**m}", "len(m)", "list(m)", "m['a']", "'a' in m", "list(m.keys())"])
def test_the_asyncio_client_refuses_what_cannot_be_awaited(db, use):
    with pytest.raises(TypeError):
        eval(use, {"m": aio.Client(db)})


@pytest.mark.parametrize(
    ("use", "expected"),
    [
        ("m.keys() - {'a', 7}, m.keys() - [bytearray(b'a')]", ({b"b"}, {b"b"})),
        ("m.keys() & {'a', 'x'}, {'a', 'x'} & m.keys(), {'a', 'x'} - m.keys()", ({"a"}, {"a"}, {"x"})),
        ("m.keys() | {'a', 'x'}, {'a', 'x'} | m.keys()", ({b"a", b"b", b"x"},) * 2),
        ("m.keys() ^ {'a', 'x'}, {'a', 'x'} ^ m.keys()", ({b"b", b"x"},) * 2),
        ("m.keys().isdisjoint(['a']), m.keys().isdisjoint(['x'])", (False, True)),
        ("m.keys() == {'a', b'a', 'b'}, m.keys() == ['a', 'b'], m.keys() == m.keys()", (True, False, True)),
        ("m.keys() <= {'a', 'b'}, m.keys() < {'a', b'a', 'b'}, m.keys() > {'a', b'a'}", (True, False, True)),
        ("('a', '1') in m.items(), ('a', '2') in m.items(), ('', '') in m.items()", (True, False, False)),
        ("'a1' in m.items(), ('a', 1) in m.items(), m.items().isdisjoint([('a', '1')])", (False, False, False)),
        ("m.items() - {('a', '1')}, m.items() ^ {('a', '1')}", ({(b"b", "é".encode())},) * 2),
        ("m.items() & {('a', '1'), ('a', '2')}", {("a", "1")}),
        ("m.items() == {('a', '1'), ('b', 'é')}, len(m.items() | {('a', '1')})", (True, 2)),
        ("'é' in m.values(), 'a' in m.values(), 1 in m.values()", (True, False, False)),
    ],
)
def test_views_take_text_as_its_bytes(store, use, expected):
    store.update({"a": "1", "b": "é"})
    assert eval(use, {"m": store}) == expected


@pytest.mark.parametrize("key", ["", b"k" * (16 * 1024 + 1), "\ud800"], ids=["empty", "long", "surrogate"])
def test_an_impossible_key_is_absent(store, key):
    assert key not in store and key not in distkv.Map(store, "prefix/")
    assert store.keys().isdisjoint([key]) and (key, "") not in store.items()


def test_the_repr_of_a_view_has_no_private_name(db):
    for name in ("keys", "values", "items"):
        assert repr(getattr(db, name)()) == f"distkv.Map(<distkv.Client>, b'').{name}()"


@pytest.mark.parametrize(
    ("arguments", "keywords", "message"),
    [
        ((), {"timeout": "5"}, "nothing to write: 'timeout'"),
        ((), {"timeout": "5s"}, "nothing to write: 'timeout'"),
        (({},), {"timeout": "5"}, "argument 'timeout'"),
        ((), {"ttl": 30}, "'ttl', which is an option of put"),
        (({"a": "1"},), {"ttl": "30s"}, "'ttl', which is an option of put"),
        ((dict.fromkeys(map(str, range(1000)), ""),), {"size": 3}, "keyword 'size': value must be"),
    ],
)
def test_update_refuses_misleading_keywords_before_it_writes(store, arguments, keywords, message):
    with pytest.raises(TypeError, match=message):
        store.update(*arguments, **keywords)
    with pytest.raises(TypeError, match=message):
        asyncio.run(aio.Client(store).update(*arguments, **keywords))
    assert store == {}


def test_reserved_names_are_keys_in_a_mapping_and_setdefault_stores_the_empty_value(store):
    store.update({"ttl": "30", "timeout": "5"})
    assert store.setdefault("new") == b""
    assert store == {b"ttl": b"30", b"timeout": b"5", b"new": b""}
