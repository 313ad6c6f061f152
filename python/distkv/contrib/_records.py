"""Records of any size, whose large parts are stored once for all records under a prefix.

A record is a head and a list of parts. One with a small head and no parts is stored as its head. Any other is a
manifest, which names chunks by their SHA-256 hash. docs/internals/format.md has the layout.

Every chunk of a stored manifest exists, because writers and the garbage collector commit conditionally: a writer on
the revisions of its chunks, and the collector on those of the keys of which each such commit changes one.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, starmap
from typing import NamedTuple, TypeVar

from ormsgpack import packb, unpackb

import distkv

_T = TypeVar("_T")

# No MessagePack value starts with this byte, so an older reader fails instead of returning a part of the record.
_MANIFEST = b"\xc1"
_VERSION = b"\x01"
_VALUE_BYTES = 8 << 20
_CHUNK_BYTES = 1 << 20
_CHUNKS_PER_READ = 16
_DELETES_PER_COMMIT = 1000
_WRITE_ATTEMPTS = 100
_COLLECT_ATTEMPTS = 5
_PAUSE_SECONDS = 60


class Record(NamedTuple):
    """A MessagePack value, and the large values that belong to it."""

    head: bytes
    parts: Sequence[bytes] = ()


def _pieces(stored: bytes) -> list[bytes | list[str]]:
    """The head and the parts, each as its bytes or the hashes of its chunks."""
    if not stored.startswith(_MANIFEST):
        return [stored]
    if stored[1:2] != _VERSION:
        raise distkv.UnsupportedError("a newer version of distkv stored this checkpoint; upgrade this process")
    return list(unpackb(stored[2:]))


def _hashes(pieces: Sequence[bytes | list[str]]) -> set[str]:
    return {name for piece in pieces if isinstance(piece, list) for name in piece}


def _retrying(attempts: int, call: Callable[[], _T]) -> _T:
    for _ in range(attempts - 1):
        with suppress(distkv.ConflictError):
            return call()
    return call()


class Records:
    """The records under `prefix + kind`, for each of `kinds`, which may depend on earlier ones."""

    def __init__(self, client: distkv.Client, prefix: bytes, kinds: Sequence[bytes]) -> None:
        self._client = client
        self._prefix = prefix
        self._kinds = [prefix + kind for kind in kinds]
        self._chunks = prefix + b"v/"
        self._generations = prefix + b"g/"
        self._pause = self._generations + b"pause"

    def get(self, key: bytes, *, parts: bool = True) -> Record | None:
        return self._get(key, parts)[0]

    def _get(self, key: bytes, parts: bool) -> tuple[Record | None, int]:
        """The record and its revision."""
        incomplete = None
        # The record may be deleted or replaced, and its chunks collected, between the reads.
        while entry := self._client.get_entry(key):
            if entry.revision == incomplete:
                raise distkv.CorruptionError(
                    f"a part of {key!r} was deleted from {self._chunks!r}; restore or delete the thread"
                )
            pieces = _pieces(entry.value)[: None if parts else 1]
            if (chunks := self._fetch(sorted(_hashes(pieces)))) is not None:
                head, *rest = (it if isinstance(it, bytes) else b"".join(chunks[name] for name in it) for it in pieces)
                return Record(head, rest), entry.revision
            incomplete = entry.revision
        return None, 0

    def _fetch(self, names: list[str]) -> dict[str, bytes] | None:
        """The chunks, or None if one is missing."""
        chunks = {}
        for start in range(0, len(names), _CHUNKS_PER_READ):
            batch = names[start : start + _CHUNKS_PER_READ]
            found = self._client.get_many([self._chunks + name.encode() for name in batch], by_partition=True)
            for name, chunk in zip(batch, found.values(), strict=True):
                if chunk is None:
                    return None
                chunks[name] = chunk
        return chunks

    def heads(self, prefix: bytes) -> Iterator[bytes]:
        for key, stored in self._client.scan(prefix=prefix):
            if not stored.startswith(_MANIFEST):
                yield stored
            elif record := self.get(key, parts=False):
                yield record.head

    def put(self, key: bytes, record: Record, similar: bytes | None) -> None:
        """Stores a record atomically. The chunks that the record at `similar` has are not sent again."""
        self._retry_write(lambda: self._write(key, record, similar, None))

    def update(self, key: bytes, change: Callable[[bytes | None], bytes]) -> None:
        """Atomically replaces the head of a record without parts."""

        def attempt() -> None:
            record, revision = self._get(key, parts=False)
            self._write(key, Record(change(record.head if record else None)), None, revision)

        self._retry_write(attempt)

    def _retry_write(self, attempt: Callable[[], None]) -> None:
        """Repeated conflicts pause the collector, which could otherwise delete the chunks of every attempt."""
        with suppress(distkv.ConflictError):
            return _retrying(2, attempt)

        def paused() -> None:
            self._client.put(self._pause, b"", ttl=_PAUSE_SECONDS)
            attempt()

        _retrying(_WRITE_ATTEMPTS, paused)
        with suppress(distkv.Error):  # the write has committed, and the key expires
            self._client.delete(self._pause)

    def _write(self, key: bytes, record: Record, similar: bytes | None, revision: int | None) -> None:
        if not record.parts and len(record.head) <= _VALUE_BYTES:
            self._client.put(key, record.head, if_revision=revision)
            return
        checks = [] if revision is None else [distkv.Check.revision(key, revision)]
        stored = set()
        if similar and (entry := self._client.get_entry(similar)):
            stored = _hashes(_pieces(entry.value))
            checks.append(distkv.Check.revision(similar, entry.revision))

        def split(value: bytes) -> Iterator[str]:
            for start in range(0, len(value), _CHUNK_BYTES):
                chunk = value[start : start + _CHUNK_BYTES]
                if (name := hashlib.sha256(chunk).hexdigest()) not in stored:
                    checks.append(self._upload(self._chunks + name.encode(), chunk))
                    stored.add(name)
                yield name

        head = record.head if len(record.head) <= _CHUNK_BYTES else list(split(record.head))
        manifest = _MANIFEST + _VERSION + packb([head, *(list(split(part)) for part in record.parts)])
        # Parallel subgraphs have different namespaces, and should not wait for one key.
        shard = hashlib.sha256(key.rpartition(b"/")[0]).hexdigest()[:2].encode()
        self._client.commit(checks, [("put", key, manifest), ("put", self._generations + shard, b"")])

    def _upload(self, key: bytes, chunk: bytes) -> distkv.Check:
        """Returns the check that the chunk still exists. Overwriting it would fail the checks of other writers."""
        try:
            return distkv.Check.revision(key, self._client.put(key, chunk, if_absent=True))
        except distkv.ConflictError as present:
            if not present.revision:
                raise
            return distkv.Check.revision(key, present.revision)

    def copy_to(self, target: "Records") -> None:
        for kind in self._kinds:
            self._client.update(self._copy_manifests(kind, target))

    def _copy_manifests(self, kind: bytes, target: "Records") -> Iterator[tuple[bytes, bytes]]:
        """Yields the other records with their new keys, for a bulk write."""
        previous = None
        for key, stored in self._client.scan(prefix=kind):
            copy = target._prefix + key.removeprefix(self._prefix)
            if not stored.startswith(_MANIFEST):
                yield copy, stored
            elif record := self.get(key):
                target.put(copy, record, previous)
                previous = copy

    def clear(self) -> None:
        for kind in reversed(self._kinds):
            self._client.delete_prefix(kind)
        _retrying(_WRITE_ATTEMPTS, self._collect)

    def collect_garbage(self) -> None:
        """Deletes the chunks that no record names. If writers keep interfering, they stay until the next call."""
        with suppress(distkv.ConflictError):
            _retrying(_COLLECT_ATTEMPTS, lambda: None if self._pause in self._client else self._collect())

    def _collect(self) -> None:
        shards = self._client.scan(prefix=self._generations, keys_only=True)
        generations = {key: entry.revision for key in shards if (entry := self._client.get_entry(key))}
        chunks = set(self._client.scan(prefix=self._chunks, keys_only=True))
        if not chunks and not generations:
            return
        records = chain.from_iterable(self._client.scan(prefix=kind) for kind in self._kinds)
        used = {self._chunks + name.encode() for _, stored in records for name in _hashes(_pieces(stored))}
        unused = list(chunks - used)
        unchanged = [distkv.Check.prefix(self._generations), *starmap(distkv.Check.revision, generations.items())]
        for start in range(0, len(unused), _DELETES_PER_COMMIT):
            self._client.commit(unchanged, [("delete", key) for key in unused[start : start + _DELETES_PER_COMMIT]])
        if generations and not used:
            self._client.commit(unchanged, [("delete", key) for key in generations])
