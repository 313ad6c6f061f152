"""The checkpointer under real graphs."""

import asyncio
import operator
import random
from itertools import chain
from typing import Annotated, TypedDict

import distkv
import pytest
from distkv.contrib._records import Record, Records
from distkv.contrib.langgraph import DistkvSaver
from langgraph.channels import DeltaChannel
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt


@pytest.fixture
def saver(db, own):
    return DistkvSaver(db, key_prefix=own.decode())


def graph(saver, step=lambda _: {"log": ["step"]}, channel=operator.add):
    class State(TypedDict):
        log: Annotated[list, channel]

    return StateGraph(State).add_node("step", step).add_edge(START, "step").compile(checkpointer=saver)


def thread(name):
    return {"configurable": {"thread_id": name}}


def test_an_interrupted_graph_resumes_asynchronously(saver):
    def ask(_):
        return {"log": [interrupt("first?"), interrupt("second?")]}

    async def resume():
        result = await graph(saver, ask).ainvoke(Command(resume="b"), thread(1))
        return result, [found async for found in saver.alist(thread(1))]

    graph(saver, ask).invoke({"log": []}, thread(1))
    assert graph(saver, ask).invoke(Command(resume="a"), thread(1))["__interrupt__"][0].value == "second?"
    result, history = asyncio.run(resume())
    assert result == {"log": ["a", "b"]}
    assert [found.metadata["step"] for found in history] == [1, 0, -1]


def test_threads_with_similar_ids_are_separate(saver):
    names = ["a", "a/c", "a%2Fc", "a%252Fc", "ab"]
    for name in names:
        graph(saver).invoke({"log": [name]}, thread(name))
    assert {found.config["configurable"]["thread_id"] for found in saver.list(None)} == set(names)
    for name in names:
        assert graph(saver).get_state(thread(name)).values == {"log": [name, "step"]}
        saver.delete_thread(name)
    assert not list(saver.list(None))


def test_pruning_and_copying_keep_what_a_delta_channel_needs(saver):
    app = graph(saver, channel=DeltaChannel(lambda log, writes: [*log, *chain(*writes)], snapshot_frequency=5))
    expected = []
    for n in range(8):
        app.invoke({"log": [n]}, thread("t"))
        expected += [n, "step"]
        saver.prune(["t"])
        saver.copy_thread("t", f"copy{n}")
        assert app.get_state(thread(f"copy{n}")).values == {"log": expected}
    assert len(list(saver.list(thread("t")))) < 8


def test_a_run_that_a_delta_channel_needs_is_not_deleted(saver):
    app = graph(saver, channel=DeltaChannel(lambda log, writes: [*log, *chain(*writes)]))
    for run in "ab":
        app.invoke({"log": [run]}, {**thread("t"), "metadata": {"run_id": run}})
    with pytest.raises(ValueError, match="nothing was deleted"):
        saver.delete_for_runs(["a"])
    saver.delete_for_runs(["b"])
    assert app.get_state(thread("t")).values == {"log": ["a", "step"]}


def reader(saver):
    class State(TypedDict):
        document: bytes
        turns: Annotated[int, operator.add]

    return StateGraph(State).add_node("read", lambda _: {"turns": 1}).add_edge(START, "read").compile(saver)


def stored_mib(db, saver):
    return sum(len(value) for _, value in db.scan(prefix=saver._store.prefix)) >> 20


def test_an_unchanged_channel_is_stored_once_and_freed(db, saver):
    app, document = reader(saver), random.Random(1).randbytes(1 << 20)
    app.invoke({"document": document}, thread("t"))
    for _ in range(10):
        assert app.invoke({"turns": 0}, thread("t"))["document"] == document
    assert stored_mib(db, saver) == 3  # the input, its write and the channel
    saver.prune(["t"])
    assert stored_mib(db, saver) == 1
    app.invoke({"document": document[::-1]}, {**thread("t"), "metadata": {"run_id": "r"}})
    saver.delete_for_runs(["r"])
    assert stored_mib(db, saver) == 1
    assert app.get_state(thread("t")).values == {"document": document, "turns": 11}
    saver.delete_thread("t")
    assert db.count(saver._store.prefix) == 0


def test_a_state_may_exceed_the_limits_of_a_value_and_a_transaction(saver):
    document = random.Random(1).randbytes(17 << 20)
    reader(saver).invoke({"document": document}, thread("t"))
    saver.copy_thread("t", "copy")
    saver.delete_thread("t")
    assert reader(saver).get_state(thread("copy")).values == {"document": document, "turns": 1}
    (first,) = saver.list(thread("copy"), filter={"step": -1})
    assert first.pending_writes[0][1:] == ("document", document)
    saver.delete_thread("copy")


def test_forks_keep_their_own_values(saver):
    app, documents = reader(saver), [b"a" * 20_000, b"b" * 20_000]
    app.invoke({"document": b""}, thread("t"))
    base = app.get_state(thread("t")).config
    forks = [app.update_state(base, {"document": document}) for document in documents]
    assert [app.get_state(fork).values["document"] for fork in forks] == documents


class Interrupted:
    """A client that runs `action` before its first call of `method`."""

    def __init__(self, client, method, action):
        self.client, self.actions = client, {method: action}

    def __getattr__(self, name):
        self.actions.pop(name, lambda: None)()
        return getattr(self.client, name)


@pytest.mark.parametrize("reuse", [True, False])
def test_a_write_survives_a_concurrent_collection(db, own, reuse):
    records, record = Records(db, own, [b"c/"]), Record(b"head", [b"part"])
    records.put(own + b"c/1", record, None)
    writer = Records(Interrupted(db, "commit", records.clear), own, [b"c/"])
    writer.put(own + b"c/2", record, own + b"c/1" if reuse else None)
    assert records.get(own + b"c/2") == record


@pytest.mark.parametrize("name", [b"c/1", b"c/other/1"])
def test_a_collection_keeps_the_chunks_of_a_concurrent_write(db, own, name):
    records, record, key = Records(db, own, [b"c/"]), Record(b"head", [b"part"]), own + name
    records.put(own + b"c/1", record, None)
    Records(Interrupted(db, "commit", lambda: records.put(key, record, None)), own, [b"c/"]).clear()
    assert records.get(key) == record


def test_repeated_collections_do_not_starve_a_write(db, own):
    records, record = Records(db, own, [b"c/"]), Record(b"head", [b"part"])
    client = Interrupted(db, None, None)
    client.commit = lambda *arguments: records.collect_garbage() or db.commit(*arguments)
    Records(client, own, [b"c/"]).put(own + b"c/1", record, None)
    assert records.get(own + b"c/1") == record
    db.delete(own + b"c/1")
    records.collect_garbage()
    assert db.count(prefix=own) == 0


def test_a_missing_chunk_is_an_error_unless_its_record_is_gone(db, own):
    records, key = Records(db, own, [b"c/"]), own + b"c/1"
    records.put(key, Record(b"head", [b"part"]), None)
    db.delete_prefix(own + b"v/")
    with pytest.raises(distkv.CorruptionError, match="was deleted"):
        records.get(key)
    assert Records(Interrupted(db, "get_many", records.clear), own, [b"c/"]).get(key) is None


def test_checkpoints_are_deleted_before_their_writes(db, saver):
    graph(saver).invoke({"log": []}, thread("t"))
    records, states = saver._records("t"), []
    records._client = Interrupted(db, None, None)
    records._client.delete_prefix = lambda prefix: (
        db.delete_prefix(prefix),
        states.append(saver.get_tuple(thread("t"))),
    )
    records.clear()
    assert states == [None, None]
