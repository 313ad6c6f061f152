"""The forms that addresses, sizes, durations, buffers and paths may take, and the errors for other types."""

import array
import asyncio
import ctypes
import inspect
import mmap
import os
from datetime import timedelta

import distkv
import numpy
import pytest
from distkv import aio

MINUTE = timedelta(minutes=1)
MOMENT = timedelta(milliseconds=10)


@pytest.mark.parametrize("form", [",".join, list, tuple, iter])
def test_addresses_are_a_string_or_a_list(form):
    async def main(addresses):
        async with aio.connect(form(addresses)) as db, aio.Node(join=form(addresses), in_memory=True):
            return len(await db.members())

    with distkv.Node(partitions=1) as first, distkv.Node(join=form([first.address]), in_memory=True) as second:
        addresses = [first.address, second.address]
        with distkv.connect(form(addresses)) as db:
            assert db.status().cluster == second.cluster == first.cluster
        assert asyncio.run(main(addresses)) >= 2


def test_an_empty_address_does_not_start_a_new_cluster():
    for call in (lambda: distkv.Node(join=[""]), lambda: distkv.connect([])):
        with pytest.raises(distkv.InvalidArgumentError, match="address does not parse"):
            call()


@pytest.mark.parametrize("endpoints", [[], "", [" "]], ids=repr)
def test_connecting_to_no_endpoint_names_the_remedy(endpoints):
    async def main():
        await aio.connect(endpoints)

    for call in (lambda: distkv.connect(endpoints), lambda: asyncio.run(main())):
        with pytest.raises(distkv.InvalidArgumentError, match="`endpoints` is empty; pass the HOST:PORT"):
            call()


def test_a_timeout_for_open_names_the_remedy(tmp_path):
    async def main():
        await aio.open(tmp_path, timeout=5)

    for call in (lambda: distkv.open(tmp_path, timeout=5), lambda: asyncio.run(main())):
        with pytest.raises(TypeError, match=r"'timeout'.*pass timeout= to each call"):
            call()


def test_durations_may_have_units():
    async def main(address):
        async with aio.connect(address, timeout="1m") as db, db.lease("2m") as lease:
            assert (lease.ttl, await lease.wait_lost("10ms")) == (120, False)

    with distkv.Node(partitions=1, start_timeout="1m") as node, distkv.connect(node.address, timeout="30s") as db:
        db.put("key", "value", ttl="1h30m", timeout="30s")
        assert 5000 < db.ttl("key").remaining <= 5400
        assert db.tune(dead_node_timeout="2m").dead_node_timeout == 120
        assert node.wait_departed(timeout="10ms") is False
        asyncio.run(main(node.address))


@pytest.mark.parametrize("text", ["5", "", "soon", "-5s"])
@pytest.mark.parametrize("name", ["timeout", "ttl"])
def test_other_text_is_not_a_duration(db, name, text):
    with pytest.raises(TypeError, match=f"{name}.*with a unit such as '5s', not '{text}'"):
        db.put("refused", "", **{name: text})


def test_sizes_may_have_units(tmp_path):
    with pytest.raises(distkv.InvalidArgumentError, match="setting=`memory_limit` value=`1048576`"):
        distkv.Node(memory_limit="1MiB")
    with distkv.Node(partitions=1, memory_limit="64MiB", snapshot_rate="10 MB") as node, node.client() as db:
        db["key"] = "value"
        assert db.tune(move_rate="64MiB").move_rate == 64 << 20
        assert asyncio.run(aio.Client(db).tune(move_rate="2MB")).move_rate == 2_000_000
        assert db.backup(tmp_path / "backup", rate="1GiB").keys == 1
        for name, call in [
            ("move_rate", lambda: db.tune(move_rate="fast")),
            ("split_size", lambda: db.rescale(split_size="large")),
            ("rate", lambda: db.backup(tmp_path / "refused", rate="-1MiB")),
            ("log_budget", lambda: distkv.Node(log_budget="")),
        ]:
            with pytest.raises(distkv.InvalidArgumentError, match=f"argument=`{name}`.*512MiB"):
                call()


def test_durations_may_be_timedeltas():
    with (
        distkv.Node(partitions=1, start_timeout=MINUTE, scrub_interval=timedelta(days=1)) as node,
        distkv.connect(node.address, timeout=MINUTE) as db,
    ):
        db.put("key", "value", timeout=MINUTE)
        assert db.tune(dead_node_timeout=MINUTE * 2).dead_node_timeout == 120
        assert node.wait_departed(timeout=MOMENT) is False
        with db.watch("key") as watch, db.lock("lock") as lock:
            assert (watch.next(MOMENT), lock.wait_lost(MOMENT)) == (None, False)
            with pytest.raises(distkv.ConflictError):
                db.lock("lock", timeout=MOMENT * 20)
        with pytest.raises(distkv.InvalidArgumentError, match="argument=`timeout` value=`-60`"):
            db.get("key", timeout=-MINUTE)


def test_durations_may_be_timedeltas_with_asyncio():
    async def main():
        async with aio.Node(start_timeout=MINUTE) as node, aio.connect(node.address, timeout=MINUTE) as db:
            assert await db.update("key", lambda _: "value", timeout=MINUTE)
            assert await node.wait_departed(timeout=MOMENT) is False
            async with db.watch("key") as watch, db.lease() as lease:
                assert (await watch.next(MOMENT), await lease.wait_lost(MOMENT)) == (None, False)
                for wait in (watch.next, lease.wait_lost, node.leave, node.wait_departed):
                    with pytest.raises(TypeError, match="argument 'timeout'"):
                        await wait(timeout="1")

    asyncio.run(main())


class Point(ctypes.Structure):
    _fields_ = (("Origin", ctypes.c_int32), ("y", ctypes.c_int32))


@pytest.mark.parametrize(
    "buffer",
    [
        array.array("d", [1.5, 2.5]),
        array.array("b", [-1, 2]),
        memoryview(b"1234").cast("I"),
        (ctypes.c_uint16 * 3)(1, 2, 3),
        ctypes.create_string_buffer(b"text"),
        ctypes.c_double(1.5),
        Point(1, 2),
        *(numpy.arange(6).astype(dtype).reshape(2, 3) for dtype in ["u1", ">i4", "f2", "c16", "?", "U3", "M8[s]"]),
        numpy.ones(2, dtype=[("One", "i4"), ("two", "f8")]),
        numpy.arange(6.0).reshape(2, 3).T,
    ],
    ids=lambda buffer: str(getattr(buffer, "dtype", type(buffer).__name__)),
)
def test_any_buffer_is_a_key_or_a_value(db, buffer):
    expected = buffer.tobytes() if hasattr(buffer, "tobytes") else bytes(buffer)
    db[buffer] = buffer
    assert db.pop(expected) == expected
    assert asyncio.run(aio.Client(db).setdefault(buffer, buffer)) == expected == db.pop(buffer)


def test_large_and_empty_buffers(db):
    with mmap.mmap(-1, 1 << 20) as mapped:
        mapped[-3:] = b"end"
        db["mapped"] = mapped
        assert db["mapped"] == mapped[:]
    for numbers in (numpy.arange(100_000.0), numpy.zeros((0, 3))):
        db["numbers"] = numbers
        assert db["numbers"] == numbers.tobytes()


@pytest.mark.parametrize("dtype", [object, [("field", object)], numpy.dtypes.StringDType()], ids=str)
def test_an_array_of_references_is_refused(db, dtype):
    with pytest.raises(TypeError, match=r"value must be .*not `ndarray`"):
        db["references"] = numpy.zeros(2, dtype=dtype)


def test_an_array_of_keys_is_still_many_keys(db):
    assert list(db.get_many(numpy.array([b"ab", b"cd"]))) == [b"ab", b"cd"]


def test_paths_may_be_bytes_and_begin_with_a_tilde(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    with distkv.open(b"~/data", partitions=1) as db:
        db["key"] = "value"
        db.backup(b"~/backup-\xff")
    assert sorted(os.listdir(bytes(tmp_path))) == [b"backup-\xff", b"data"]
    (entry,) = (entry for entry in list(os.scandir(bytes(tmp_path))) if entry.is_file())
    assert distkv.verify_backup(entry).keys == asyncio.run(aio.verify_backup(entry.path)).keys == 1
    with pytest.raises(distkv.InvalidArgumentError, match=str(tmp_path / "missing")):
        distkv.Node(tls_dir=b"~/missing")


def test_every_type_error_names_its_argument(node, db, tmp_path):
    valid = {"change": bytes, "function": id, "partition": 0, "revision": 1, "lease": 1, "ttl": 60}
    valid |= {"node": node.id, "endpoints": node.address, "permission": "read", "path": tmp_path, "data_dir": tmp_path}
    valid |= dict.fromkeys(["keys", "mapping_or_pairs", "changes", "checks", "writes", "values"], ())
    valid |= {"handlers": {}}
    methods = (getattr(db, name) for name in dir(db) if not name.startswith("_") and name != "update")
    functions = [*methods, distkv.connect, distkv.open, distkv.restore, distkv.verify_backup, distkv.Node]
    functions += [distkv.Check.revision, distkv.Check.range, node.leave, node.wait_departed]
    checked = 0
    for function in functions:
        parameters = [p for p in inspect.signature(function).parameters.values() if p.kind != p.VAR_KEYWORD]
        required = {p.name: valid.get(p.name, "text") for p in parameters if p.default is p.empty}
        for name in (p.name for p in parameters if p.name != "default"):
            with pytest.raises(TypeError) as caught:
                function(**{**required, name: object()})
            assert str(caught.value).startswith((f"argument '{name}': ", f"{name} must be")), function
            checked += 1
    assert checked > 150


def test_a_type_error_of_the_callers_iterator_is_unchanged(db):
    error = TypeError("from the generator")

    def keys():
        yield "key"
        raise error

    with pytest.raises(TypeError) as caught:
        db.get_many(keys())
    assert caught.value is error
