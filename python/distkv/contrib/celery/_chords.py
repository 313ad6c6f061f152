"""The progress of a chord, under `chord/ID/`.

A redelivered task reports twice, so the counter may be too high. It only says when to count the stored parts. The key
`size` also names the task that sends the body: if its worker dies first, it does so when it is redelivered.
"""

from contextlib import suppress

import distkv

from .._namespace import escape
from ._store import Store


class Chord:
    """Each step but `grow` may be repeated after an error."""

    def __init__(self, store: Store, group_id: str, ttl: float | None) -> None:
        self._store = store
        self._prefix = store.path("chord", str(group_id), "")
        self._size, self._added, self._header = (self._prefix + name for name in (b"size", b"added", b"header"))
        self._ttl = ttl

    def set_size(self, size: int) -> None:
        """Must precede the last task of the header."""
        self._store.client.put(self._size, str(size), ttl=self._ttl)

    def set_header(self, header: bytes | str) -> None:
        """Stores the structure of a header with nested groups."""
        self._store.client.put(self._header, header, ttl=self._ttl)

    def header(self) -> bytes | None:
        """What `set_header` stored."""
        return self._store.client.get(self._header)

    def grow(self) -> None:
        """Makes it wait for one more task."""
        self._store.client.increment(self._added, ttl=self._ttl)

    def report(self, task_id: str, part: bytes | str, succeeded: bool = True) -> list[bytes] | None:
        """Stores a task's outcome; only a success replaces one. Returns all if this task has to send the body."""
        client, task = self._store.client, escape(str(task_id))
        with suppress(distkv.ConflictError):
            client.put(self._prefix + b"part/" + task, part, if_absent=not succeeded, ttl=self._ttl)
        if not self._is_complete(client.increment(self._prefix + b"reports", ttl=self._ttl)):
            return None
        parts = [value for _, value in client.scan(prefix=self._prefix + b"part/")]

        def become_sender(stored: bytes | None) -> bytes | None:
            size, _, sender = (stored or b"").partition(b"/")
            return b"%b/%b" % (size, task) if size and sender in (b"", task) else None

        return parts if self._is_complete(len(parts)) and self._store.modify(self._size, become_sender) else None

    def _is_complete(self, count: int) -> bool:
        found = self._store.client.get_many([self._size, self._added])
        size = found[self._size]
        return size is not None and count >= int(size.partition(b"/")[0]) + int(found[self._added] or 0)

    def delete(self) -> None:
        """Ends it. The size goes first, so that a repeated report cannot find it complete with fewer parts."""
        self._store.client.delete(self._size)
        self._store.client.delete_prefix(self._prefix)
