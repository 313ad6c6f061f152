"""Lets a client from `connect` be passed to a process pool. Its pickle has the arguments, and no credential."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs, quote

from ._errors import ClosedError, Error
from ._native import Client, connect_child

_SCHEME = "distkv://"
_CREDENTIALS = ("secret", "token")
_PATHS = ("secret_file", "tls_dir", "tls_ca", "tls_cert", "tls_key")


class Origin(NamedTuple):
    """The arguments of `connect`."""

    location: str
    timeout: float
    settings: dict[str, Any]


def origin(location: str, timeout: float, settings: Mapping[str, Any] | None) -> Origin | None:
    """Returns None if the arguments have a credential. The program may change its directory later."""
    given = {name: value for name, value in (settings or {}).items() if value is not None}
    names = given.keys() | parse_qs(location.partition("?")[2]).keys()
    if not names.isdisjoint(_CREDENTIALS):
        return None
    paths = {name: Path(os.fsdecode(given[name])).expanduser().absolute() for name in _PATHS if name in given}
    return Origin(_absolute(location.strip()), timeout, given | paths)


def _absolute(location: str) -> str:
    if location.startswith(("./", "../")):
        return _SCHEME + quote(os.fsencode(Path.cwd() / location))
    if location.removeprefix(_SCHEME).startswith(("./", "../")):
        return f"{_SCHEME}{quote(os.fsencode(Path.cwd()))}/{location.removeprefix(_SCHEME)}"
    return location


def reduce(client: Client) -> tuple[Callable[[Origin], object], tuple[Origin]]:
    """Implements `Client.__reduce__`."""
    if (arguments := client._origin()) is None:
        message = (
            "this client cannot be pickled: it must come from connect() with an address or a directory, and have no "
            "secret or token as text; use secret_file or tls_dir, or connect in the other process"
        )
        raise TypeError(message)
    return unpickle, (arguments,)


class _Clients:
    """The clients that this process has made from pickles. A pool unpickles one for each task."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.lock = threading.Lock()
        self.by_origin: dict[str, Client] = {}


_clients = _Clients()
os.register_at_fork(after_in_child=_clients.reset)


def _client_of(arguments: Origin) -> Client:
    """Returns this process's client for the arguments, and connects if there is none or a task has closed it."""
    name = repr(arguments)
    with _clients.lock:
        try:
            return _clients.by_origin[name].__enter__()
        except (KeyError, ClosedError):
            client = _clients.by_origin[name] = connect_child(arguments)
            return client


class _Unconnected:
    """Stands in for a client that could not connect. Each use tries again, and so raises the error in the task."""

    def __init__(self, arguments: Origin) -> None:
        self._arguments = arguments

    def __getattr__(self, name: str) -> Any:
        return getattr(_client_of(self._arguments), name)

    # Python looks for operators in the class.
    def __contains__(self, key: Any) -> bool:
        return key in _client_of(self._arguments)

    def __getitem__(self, key: Any) -> bytes:
        return _client_of(self._arguments)[key]

    def __setitem__(self, key: Any, value: Any) -> None:
        _client_of(self._arguments)[key] = value

    def __delitem__(self, key: Any) -> None:
        del _client_of(self._arguments)[key]

    def __iter__(self) -> Iterator[bytes]:
        return iter(_client_of(self._arguments))

    def __len__(self) -> int:
        return len(_client_of(self._arguments))

    def __enter__(self) -> Client:
        return _client_of(self._arguments)

    def __exit__(self, *_exception: object) -> None:
        self.close()


def unpickle(arguments: Origin) -> Client | _Unconnected:
    """Raises no error of a connection, because a pool loses a task that it cannot unpickle."""
    try:
        return _client_of(arguments)
    except Error:
        return _Unconnected(arguments)
