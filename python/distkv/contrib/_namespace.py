"""An adapter's key prefix, and the client that all adapters of a process share."""

import hashlib
import os
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeAlias

import distkv
from distkv import _sigterm, _uwsgi

from ._member import Starter, is_member

Location: TypeAlias = str | os.PathLike[str] | Sequence[str] | distkv.Client

HASHED = b"%sha256:"
_LONGEST_KEY = 1024
# How long a thread waits for another one's connection before it tries too. Failures then do not queue up.
_CONNECT_WAIT = 1.0

_clients: dict[object, distkv.Client] = {}
_connecting: "dict[object, threading.RLock]" = {}
_starters: dict[object, Starter] = {}


def escape(text: str) -> bytes:
    """Encodes text as one segment of a key. Different texts give different segments, none with a slash."""
    return text.replace("%", "%25").replace("/", "%2F").encode(errors="surrogatepass")


def unescape(segment: bytes) -> str:
    """The inverse of `escape`."""
    return segment.decode(errors="surrogatepass").replace("%2F", "/").replace("%25", "%")


def namespace_prefix(adapter: str, name: str) -> bytes:
    """The start of a namespace's keys."""
    return b"%b/%b/" % (escape(adapter), escape(name))


class Namespace:
    """The keys under `ADAPTER/NAME/`.

    It connects on first use, or in the background if the location makes this process a cluster member. Either way, a
    program can start while its cluster is down.
    """

    def __init__(self, location: Location, adapter: str, name: str, settings: Mapping[str, Any]) -> None:
        if not isinstance(name, str):
            raise TypeError(f"the key prefix must be str, not `{type(name).__name__}`")
        self.prefix = namespace_prefix(adapter, name)
        self._location = tuple(location) if isinstance(location, list) else location
        self._settings: dict[str, Any] = {
            name: tuple(it) if isinstance(it, list) else it for name, it in settings.items()
        }
        # It may hold a token, so it is never a local variable: error reports show those.
        self._identity = (self._location, *sorted(self._settings.items()))
        self.started_member = self._start_member()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Namespace) and self._keys_and_client() == other._keys_and_client()

    def __hash__(self) -> int:
        return hash(self._keys_and_client())

    def _keys_and_client(self) -> tuple[bytes, object]:
        return self.prefix, id(self._location) if isinstance(self._location, distkv.Client) else self._identity

    def _start_member(self) -> bool:
        """Starts the location's member, if it has one. Returns whether this call was the one to do so."""
        if not is_member(self._location) or self._identity in _clients:
            return False
        if _uwsgi.forks_workers():
            _uwsgi.in_each_worker(self._start_member)
            return False
        starter = Starter(self._connect)
        if _starters.setdefault((os.getpid(), self._identity), starter) is not starter:
            return False
        _sigterm.prepare_at(self._location)  # the starter's thread cannot
        starter.start()
        return True

    def _connect(self) -> None:
        if not isinstance(self._location, distkv.Client) and self._identity not in _clients:
            client = distkv.connect(self._location, **self._settings)
            if _clients.setdefault(self._identity, client) is not client:
                client.close()

    def is_connected(self) -> bool:
        """Whether `client` returns at once."""
        return isinstance(self._location, distkv.Client) or self._identity in _clients

    @property
    def client(self) -> distkv.Client:
        """The process's client for the location. It stays open until exit, and reconnects by itself after a fork."""
        if isinstance(self._location, distkv.Client):
            return self._location
        if self._identity not in _clients:
            # A member is opened only once: closing a surplus client could stop the node.
            self._start_member()
            if starter := _starters.get((os.getpid(), self._identity)):
                starter.wait()
            # A forked child needs its own lock: a thread that it does not have may hold the parent's.
            lock = _connecting.setdefault((os.getpid(), self._identity), threading.RLock())
            locked = lock.acquire(timeout=_CONNECT_WAIT)
            try:
                self._connect()
            finally:
                if locked:
                    lock.release()
        return _clients[self._identity]

    def key(self, text: str) -> bytes:
        """The stored key for a framework's key. A long one is hashed, because a request may determine its length."""
        segment = escape(str(text))
        if len(segment) > _LONGEST_KEY:
            segment = HASHED + hashlib.sha256(segment).hexdigest().encode()
        return self.prefix + segment

    def key_prefix(self, text: str) -> bytes:
        """The start of the stored keys for a framework's keys that start with this text, unless they are hashed."""
        return self.prefix + escape(text)

    def modify(self, key: bytes, change: Callable[[bytes | None], bytes | None]) -> bool:
        """Atomically replaces a value, unless `change` returns None. The key keeps its TTL.

        Conflicting transactions go in order of age, whereas `Client.update` can starve a caller on a busy key.
        """

        def rewrite(tx: distkv.Transaction) -> bool:
            if (value := change(tx.get(key))) is not None:
                tx.put(key, value, keep_ttl=True)
            return value is not None

        return self.client.transact(rewrite)

    def clear(self) -> int:
        """Deletes the keys of this namespace, and returns their number."""
        return self.client.delete_prefix(self.prefix)
