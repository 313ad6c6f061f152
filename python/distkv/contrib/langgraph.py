"""A LangGraph checkpointer, for synchronous and asynchronous graphs.

A checkpoint and the writes of a task are each stored atomically, under `langgraph/KEY_PREFIX/THREAD/`.
"""

from asyncio import to_thread
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple, Self

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    get_checkpoint_id,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol
from ormsgpack import packb, unpackb

from ._namespace import Location, Namespace, escape, unescape
from ._records import Record, Records

__all__ = ["DistkvSaver"]

# A channel of this size is stored separately, so that checkpoints can share it.
_SHARED_BYTES = 16 << 10


class _Ref(NamedTuple):
    """Identifies a checkpoint."""

    thread: str
    namespace: str
    id: str

    @classmethod
    def of(cls, config: RunnableConfig) -> Self:
        given = config["configurable"]
        return cls(str(given["thread_id"]), given.get("checkpoint_ns") or "", str(get_checkpoint_id(config) or ""))

    def config(self) -> RunnableConfig:
        return {"configurable": {"thread_id": self.thread, "checkpoint_ns": self.namespace, "checkpoint_id": self.id}}


class DistkvSaver(BaseCheckpointSaver[int]):
    """Pass it as `graph.compile(checkpointer=...)`. The asynchronous methods run in the event loop's executor.

    location: a directory, a `distkv://` URL or a blocking client.
    settings: keywords of `distkv.connect`.
    """

    def __init__(
        self,
        location: Location,
        *,
        key_prefix: str = "",
        serde: SerializerProtocol | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(serde=serde)
        self._store = Namespace(location, "langgraph", key_prefix, settings)

    def _records(self, thread: str) -> Records:
        return Records(self._store.client, self._key(thread, ""), (b"w/", b"c/"))

    def _key(self, *segments: object) -> bytes:
        """A last segment of "" makes it the prefix of the keys below the others."""
        return self._store.prefix + b"/".join(escape(str(segment)) for segment in segments)

    def _checkpoint_key(self, ref: _Ref) -> bytes:
        return self._key(ref.thread, "c", ref.namespace, ref.id)

    def _writes_key(self, ref: _Ref, task: str = "") -> bytes:
        return self._key(ref.thread, "w", ref.namespace, ref.id, task)

    def _paths(self, *segments: object, limit: int | None = None) -> Iterator[tuple[str, ...]]:
        """The segments of the keys below these, in descending order."""
        for key in self._store.client.scan(prefix=self._key(*segments, ""), keys_only=True, reverse=True, limit=limit):
            yield tuple(unescape(segment) for segment in key.removeprefix(self._store.prefix).split(b"/"))

    def _refs(self, *segments: object, limit: int | None = None) -> Iterator[_Ref]:
        """The checkpoints below the segments. Within a namespace, the latest is first."""
        for path in self._paths(*segments, limit=limit):
            match path:
                case [thread, "c", namespace, checkpoint]:
                    yield _Ref(thread, namespace, checkpoint)

    def _loads(self, pair: Sequence[Any]) -> Any:
        return self.serde.loads_typed((pair[0], pair[1]))

    def _matches(self, ref: _Ref, filter: dict[str, Any]) -> bool:
        if (record := self._records(ref.thread).get(self._checkpoint_key(ref), parts=False)) is None:
            return False
        metadata = self._loads(unpackb(record.head)[2])
        return all(metadata.get(name) == value for name, value in filter.items())

    def _load(self, ref: _Ref, *, parts: bool = True) -> CheckpointTuple | None:
        """Without `parts`, the value of each large channel is None."""
        records = self._records(ref.thread)
        if (record := records.get(self._checkpoint_key(ref), parts=parts)) is None:
            return None
        parent, serialized, metadata, *shared = unpackb(record.head)
        checkpoint = self._loads(serialized)
        for (channel, kind), value in zip(shared, record.parts, strict=parts):
            checkpoint["channel_values"][channel] = self._loads((kind, value))
        writes = sorted(write for task in records.heads(self._writes_key(ref)) for write in unpackb(task))
        return CheckpointTuple(
            ref.config(),
            checkpoint,
            self._loads(metadata),
            ref._replace(id=parent).config() if parent else None,
            [(task, channel, self._loads(value)) for _, task, _, channel, value in writes],
        )

    def _delete(self, ref: _Ref) -> None:
        # In this order, repeating an interrupted call finds what is left.
        self._store.client.delete_prefix(self._writes_key(ref))
        self._store.client.delete(self._checkpoint_key(ref))

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        ref = _Ref.of(config)
        if ref.id:
            return self._load(ref)
        # The latest one may be replaced and pruned between the two reads.
        while latest := next(self._refs(ref.thread, "c", ref.namespace, limit=1), None):
            if found := self._load(latest):
                return found
        return None

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        given = config.get("configurable", {}) if config else {}
        end = get_checkpoint_id(before) if before else None
        refs = [
            ref
            for ref in (self._refs(given["thread_id"], "c") if "thread_id" in given else self._refs())
            if given.get("checkpoint_ns") in (None, ref.namespace)
            and given.get("checkpoint_id") in (None, "", ref.id)
            and not (end and ref.id >= end)
        ]
        refs.sort(key=lambda ref: ref.id, reverse=True)
        matching = (ref for ref in refs if not filter or self._matches(ref, filter))
        yield from islice((found for ref in matching if (found := self._load(ref))), limit)

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        parent, dumps = _Ref.of(config), self.serde.dumps_typed
        ref = parent._replace(id=checkpoint["id"])
        values = checkpoint.get("channel_values", {})
        # By content and not by version: two forks of a thread give the same version to different values.
        shared = {name: pair for name, value in values.items() if len((pair := dumps(value))[1]) >= _SHARED_BYTES}
        rest = {**checkpoint, "channel_values": values | dict.fromkeys(shared)} if shared else checkpoint
        kinds = [(name, kind) for name, (kind, _) in shared.items()]
        head = packb([parent.id, dumps(rest), dumps(get_checkpoint_metadata(config, metadata)), *kinds])
        record = Record(head, [bytes(value) for _, value in shared.values()])
        similar = self._checkpoint_key(parent) if parent.id else None
        self._records(ref.thread).put(self._checkpoint_key(ref), record, similar)
        return ref.config()

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        serialized = [(channel, self.serde.dumps_typed(value)) for channel, value in writes]

        def merge(stored: bytes | None) -> bytes:
            merged = {write[2]: write for write in unpackb(stored)} if stored else {}
            for position, (channel, value) in enumerate(serialized):
                index = WRITES_IDX_MAP.get(channel, position)
                # Errors and interrupts have negative indexes, and replace earlier ones. Other writes never do.
                if index < 0 or index not in merged:
                    merged[index] = [task_path, task_id, index, channel, value]
            return packb([*merged.values()])

        ref = _Ref.of(config)
        self._records(ref.thread).update(self._writes_key(ref, task_id), merge)

    def delete_thread(self, thread_id: str) -> None:
        self._records(thread_id).clear()

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        if isinstance(run_ids, str):
            raise TypeError("run_ids must be a list of ids, not one str")
        if not (runs := {str(run) for run in run_ids}):
            return
        unwanted, children = set(), []
        for found in filter(None, (self._load(ref, parts=False) for ref in self._refs())):
            if "run_id" in found.metadata and str(found.metadata["run_id"]) in runs:
                unwanted.add(_Ref.of(found.config))
            elif found.parent_config:
                children.append((_Ref.of(found.config), _Ref.of(found.parent_config)))
        for child, parent in children:
            if parent in unwanted and any(self._ancestors_with_deltas(child)):
                raise ValueError(
                    f"a later run of thread {child.thread!r} rebuilds a DeltaChannel from these runs, "
                    "so nothing was deleted; delete the later runs too, or the thread"
                )
        for ref in sorted(unwanted, reverse=True):
            self._delete(ref)
        # In all threads, so that repeating an interrupted call leaves nothing.
        for thread in {path[0] for path in self._paths() if path[1:2] == ("v",)}:
            self._records(thread).collect_garbage()

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        self._records(source_thread_id).copy_to(self._records(target_thread_id))

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        if isinstance(thread_ids, str):
            raise TypeError("thread_ids must be a list of ids, not one str")
        if strategy not in ("keep_latest", "delete"):
            raise ValueError(f"strategy must be 'keep_latest' or 'delete', not {strategy!r}")
        for thread in thread_ids:
            if strategy == "delete":
                self.delete_thread(thread)
                continue
            needed: dict[str, set[_Ref]] = {}
            for ref in self._refs(thread, "c"):
                if ref.namespace not in needed:
                    needed[ref.namespace] = set(self._ancestors_with_deltas(ref))
                elif ref not in needed[ref.namespace]:
                    self._delete(ref)
            self._records(thread).collect_garbage()

    def _ancestors_with_deltas(self, ref: _Ref) -> Iterator[_Ref]:
        """The ancestors from which a checkpoint's `DeltaChannel`s are rebuilt, back to a snapshot of each."""
        found = self._load(ref, parts=False)
        channels = set(found.metadata.get("counters_since_delta_snapshot", ())) if found else set()
        while found and found.parent_config and (channels := channels - found.checkpoint["channel_values"].keys()):
            yield (parent := _Ref.of(found.parent_config))
            found = self._load(parent, parts=False)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await to_thread(self.get_tuple, config)

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        rest = self.list(config, filter=filter, before=before, limit=limit)
        while found := await to_thread(lambda: next(rest, None)):
            yield found

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await to_thread(self.put, config, checkpoint, metadata, new_versions)

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await to_thread(self.put_writes, config, writes, task_id, task_path)

    async def adelete_thread(self, thread_id: str) -> None:
        await to_thread(self.delete_thread, thread_id)

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        await to_thread(self.delete_for_runs, run_ids)

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await to_thread(self.copy_thread, source_thread_id, target_thread_id)

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        await to_thread(self.prune, thread_ids, strategy=strategy)
