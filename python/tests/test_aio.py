"""distkv.aio: the same verbs for asyncio."""

import asyncio
import inspect
import os
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import distkv
import pytest
from distkv import _native, aio

VERBS = [name for name in dir(distkv.Client) if not name.startswith("_")]


@asynccontextmanager
async def client(kind: str, node: distkv.Node) -> AsyncIterator[aio.Client]:
    """A client in this process, or over the network."""
    if kind == "embedded":
        async with aio.Client(node.client()) as db:
            yield db
    else:
        async with aio.connect(node.address, timeout=30) as db:
            yield db


@pytest.fixture(params=["embedded", "thin"])
def run(request: pytest.FixtureRequest, node: distkv.Node) -> Callable[..., None]:
    """Runs a story with a client in a loop of its own."""

    def run(story: Callable[[aio.Client], Awaitable[None]]) -> None:
        async def told() -> None:
            async with client(request.param, node) as db:
                await story(db)

        asyncio.run(told())

    return run


@pytest.mark.parametrize("verb", VERBS)
def test_each_verb_is_there_with_the_same_arguments(verb: str) -> None:
    told = inspect.signature(getattr(distkv.Client, verb)).parameters
    here = inspect.signature(getattr(aio.Client, verb)).parameters
    assert list(here) == list(told)
    for name in here:
        assert here[name].default == told[name].default, name
        assert name == "self" or here[name].kind == told[name].kind, name


def test_verbs(run: Callable[..., None], own: bytes) -> None:
    async def story(db: aio.Client) -> None:
        first = await db.put(own + b"a", "1")
        assert await db.get(own + b"a") == b"1"
        assert await db.get(own + b"none") is None
        entry = await db.get_entry(own + b"a")
        assert entry == distkv.Entry(b"1", first, "linearizable")
        with pytest.raises(distkv.ConflictError) as conflict:
            await db.put(own + b"a", "2", if_absent=True)
        assert conflict.value.revision == first
        revisions = await db.put_many({own + b"b": "2", own + b"c": "3"})
        assert list(revisions) == [own + b"b", own + b"c"]
        assert await db.get_many([own + b"a", own + b"x"]) == {own + b"a": b"1", own + b"x": None}
        assert await db.batch([("delete", own + b"c"), ("delete", own + b"c")]) == [True, False]
        assert [pair async for pair in db.scan(prefix=own)] == [(own + b"a", b"1"), (own + b"b", b"2")]
        assert [key async for key in db.scan(prefix=own, keys_only=True, reverse=True)] == [own + b"b", own + b"a"]
        assert await db.delete(own + b"a") is True
        assert await db.delete(own + b"a") is False
        assert (await db.status()).partitions == 8
        assert len(await db.members()) == len((await db.ring()).nodes) == 1
        assert not (await db.plan()).moves
        assert (await db.tune()).moves_per_node > 0
        member = (await db.members())[0].id
        await db.transfer(0, member)
        await db.finalize_upgrade()
        for refused in (db.leave("1" * 16), db.remove("1" * 16)):
            with pytest.raises(distkv.NotFoundError):
                await refused
        for wrong in (db.get(7), db.put(own, None), db.put(own, "", if_revision=-1), db.get(own, prefer="me")):  # type: ignore[arg-type]
            with pytest.raises((TypeError, distkv.InvalidArgumentError)):
                await wrong

    run(story)


def test_many_at_once(run: Callable[..., None], own: bytes) -> None:
    async def story(db: aio.Client) -> None:
        keys = [own + str(n).encode() for n in range(2000)]
        await asyncio.gather(*(db.put(key, key, timeout=60) for key in keys))
        assert await asyncio.gather(*(db.get(key, timeout=60) for key in keys)) == keys
        tasks = [asyncio.create_task(db.put(key, b"cancelled", timeout=60)) for key in keys]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        ended = await asyncio.gather(*tasks, return_exceptions=True)
        assert all(isinstance(end, int | asyncio.CancelledError) for end in ended)
        assert any(isinstance(end, asyncio.CancelledError) for end in ended)
        # It is as good as before.
        assert await db.put(own, "after") and await db.get(own) == b"after"

    run(story)


def test_what_takes_too_long_is_cancelled(halved: distkv.Node) -> None:
    async def story() -> None:
        async with aio.Client(halved.client()) as db:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2):
                    await db.put("key", "value", timeout=60)
            with pytest.raises((distkv.TimeoutError, distkv.UnavailableError)):
                await db.put("key", "value", timeout=0.2)

    asyncio.run(story())


def test_updates_of_many_are_all_made(run: Callable[..., None], own: bytes) -> None:
    async def plus_one(value: bytes | None) -> str:
        await asyncio.sleep(0)
        return str(int(value or 0) + 1)

    async def story(db: aio.Client) -> None:
        updates = [db.update(own, plus_one, timeout=60) for _ in range(20)]
        updates += [db.update(own, lambda value: str(int(value or 0) + 1), timeout=60) for _ in range(20)]
        revisions = await asyncio.gather(*updates)
        assert await db.get(own) == b"40"
        assert len(set(revisions)) == 40
        assert await db.update(own, lambda value: None) is None
        with pytest.raises(TypeError):
            await db.update(own, "no function")  # type: ignore[arg-type]
        with pytest.raises(ZeroDivisionError):
            await db.update(own, lambda value: str(1 / 0))

    run(story)


def test_a_scan_that_is_cancelled_goes_on_where_it_was(run: Callable[..., None], own: bytes) -> None:
    keys = [own + f"{n:05}".encode() for n in range(5000)]

    async def story(db: aio.Client) -> None:
        for begin in range(0, 5000, 1000):
            await db.put_many({key: b"" for key in keys[begin : begin + 1000]})
        async with db.scan(prefix=own, keys_only=True) as scan:
            found: list[bytes] = []
            cancelled = 0
            while True:
                step = asyncio.create_task(anext(scan, None))
                if len(found) % 7 == 0 and cancelled <= len(found):
                    cancelled += 1
                    await asyncio.sleep(0)
                    step.cancel()
                try:
                    key = await step
                except asyncio.CancelledError:
                    continue
                if key is None:
                    break
                found.append(key)
        assert found == keys
        with pytest.raises(distkv.ClosedError):
            other = db.scan(prefix=own)
            await other.close()
            await anext(other)

    run(story)


def test_a_page_that_comes_as_its_scan_is_cancelled_is_not_lost() -> None:
    class Pages:
        """What a scan asks for its pages, which come when it is said."""

        def __init__(self) -> None:
            self.asked: list[asyncio.Future[list[bytes]]] = []

        def _page(self) -> asyncio.Future[list[bytes]]:
            self.asked.append(asyncio.get_running_loop().create_future())
            return self.asked[-1]

    async def story() -> None:
        pages = Pages()
        scan: aio.Scan[bytes] = aio.Scan(pages)
        step = asyncio.create_task(anext(scan))
        await asyncio.sleep(0)
        # The page is there, and the one who waits for it has not gone on yet.
        pages.asked[0].set_result([b"a", b"b"])
        step.cancel()
        with pytest.raises(asyncio.CancelledError):
            await step
        step = asyncio.create_task(anext(scan))
        await asyncio.sleep(0)
        assert len(pages.asked) == 1, "it is not asked for again"
        assert [await step, await anext(scan)] == [b"a", b"b"]

    asyncio.run(story())


def test_one_client_in_several_loops_one_after_the_other(node: distkv.Node, own: bytes) -> None:
    db = aio.Client(node.client())

    async def put(number: int) -> None:
        await asyncio.gather(*(db.put(own + bytes([number]), str(n)) for n in range(50)))

    before = len(os.listdir("/proc/self/fd"))
    for number in range(20):
        asyncio.run(put(number))
    asyncio.run(db.close())
    assert len(os.listdir("/proc/self/fd")) <= before + 4, "each loop leaves nothing behind"


def test_a_loop_that_ends_under_its_calls(node: distkv.Node, own: bytes) -> None:
    db = aio.Client(node.client())

    async def begin() -> None:
        for n in range(100):
            asyncio.ensure_future(db.put(own, str(n)))
        await asyncio.sleep(0)

    asyncio.run(begin())
    assert asyncio.run(db.get(own)) in [None, *(str(n).encode() for n in range(100))]
    asyncio.run(db.close())
    with pytest.raises(distkv.ClosedError):
        asyncio.run(db.get(own))


def test_a_loop_gets_its_answer_although_another_one_has_used_the_client_since(node: distkv.Node, own: bytes) -> None:
    db = aio.Client(node.client())
    first = asyncio.new_event_loop()
    for _ in range(20):
        put = first.create_task(db.put(own, "value"))
        first.run_until_complete(asyncio.sleep(0))
        asyncio.run(db.get(own))
        assert first.run_until_complete(asyncio.wait_for(put, 30)) > 0
    first.run_until_complete(db.close())
    first.close()


def test_who_awaits_the_same_start_gets_the_same_node(tmp_path: Path) -> None:
    async def story() -> None:
        async def started(what: Awaitable[Any]) -> Any:
            return await what

        opening = aio.open(tmp_path / "store")
        first, second = await asyncio.gather(started(opening), started(opening))
        assert first is second
        await first.close()
        starting = aio.Node(tmp_path / "node")
        one, two = await asyncio.gather(started(starting), started(starting))
        assert one.id == two.id
        await one.close()

    asyncio.run(story())


def test_loops_in_threads(node: distkv.Node, own: bytes) -> None:
    errors: list[BaseException] = []

    def work(number: int) -> None:
        async def story() -> None:
            async with aio.Client(node.client()) as db:
                for n in range(50):
                    await db.put(own + bytes([number]), str(n))
                    assert await db.get(own + bytes([number])) == str(n).encode()

        try:
            asyncio.run(story())
        except BaseException as error:
            errors.append(error)

    threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert not errors


def test_stores_and_nodes(tmp_path: Path) -> None:
    async def story() -> None:
        async with aio.open(tmp_path / "store") as db:
            await db.put("a", "1")
        with pytest.raises(distkv.ClosedError):
            await db.get("a")
        db = await aio.open(tmp_path / "store")
        assert await db.get("a") == b"1"
        await db.close()
        async with aio.Node(tmp_path / "node", partitions=4) as node, node.client() as db:
            assert (await node.status()).partitions == 4
            assert len(node.id) == 16 and len(node.cluster) == 32 and ":" in node.address
            await db.put("b", "2")
        with pytest.raises(distkv.ClosedError):
            aio.Node().client()
        with pytest.raises(distkv.InvalidArgumentError):
            await aio.Node(partitions=7)
        with pytest.raises(distkv.UnavailableError):
            await aio.connect("127.0.0.1:1", timeout=0.1)

    asyncio.run(story())


def test_what_starts_is_given_up_with_whoever_waits_for_it(tmp_path: Path) -> None:
    async def story() -> None:
        for start in (
            aio.Node(tmp_path, join=["127.0.0.1:1"], start_timeout=3600),
            aio.connect("127.0.0.1:1", timeout=3600),
        ):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2):
                    await start

    asyncio.run(story())
    deadline = time.monotonic() + 10
    while True:
        try:
            distkv.Node(tmp_path, bootstrap=True).close()
            break
        except distkv.InvalidArgumentError:
            # It lets go of the directory within a moment.
            assert time.monotonic() < deadline
            time.sleep(0.01)


def test_nothing_that_waits_takes_up_a_thread(node: distkv.Node) -> None:
    async def story() -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        async with aio.Node() as first:
            waits: list[Any] = [asyncio.ensure_future(first.wait_departed()) for _ in range(8)]
            starts = [
                aio.connect("127.0.0.1:1", timeout=3600),
                aio.Node(join=["127.0.0.1:1"], start_timeout=3600, in_memory=True),
            ]
            waits += [asyncio.ensure_future(start.__aenter__()) for start in starts]
            async with asyncio.timeout(20):
                assert (await first.status()).replicas == 1
                assert await asyncio.to_thread(lambda: "the program's own") == "the program's own"
            assert not any(wait.done() for wait in waits)
            for wait in waits:
                wait.cancel()
            await asyncio.wait(waits)

    asyncio.run(story())


def test_nodes_take_the_same_settings() -> None:
    told = set(inspect.signature(distkv.Node).parameters) - {"data_dir"}
    assert set(aio._Settings.__annotations__) == told
    with pytest.raises(TypeError, match=r"Node.*lisen"):
        distkv.Node(lisen="127.0.0.1:0")  # type: ignore[call-arg]


def test_a_node_leaves(node: distkv.Node) -> None:
    async def story() -> None:
        async with aio.Node(partitions=4) as first, aio.Node(join=[first.address], in_memory=True) as second:
            assert await second.wait_departed(timeout=0) is False
            departed = asyncio.create_task(second.wait_departed())
            await second.leave(timeout=60)
            assert await departed is True
            assert await second.wait_departed() is True

    asyncio.run(story())


def test_a_panic_in_the_core(run: Callable[..., None], own: bytes) -> None:
    async def story(db: aio.Client) -> None:
        panicking: Any = db._client
        with pytest.raises(distkv.InternalError, match="panicked"):
            await _native._panic(panicking)  # type: ignore[func-returns-value, misc]
        await db.put(own, "after")
        assert await db.get(own) == b"after"

    run(story)


def test_outside_of_a_loop(node: distkv.Node) -> None:
    db = aio.Client(node.client())
    with pytest.raises(RuntimeError):
        db.get("a").send(None)
    asyncio.run(db.close())
