"""The part of the package that is written in Rust; use it through `distkv`."""

from asyncio import Future
from collections.abc import Callable, Iterable, Mapping, Sequence
from inspect import Signature
from os import PathLike
from types import GenericAlias, TracebackType
from typing import Any, ClassVar, Final, Generic, Literal, Self, TypeAlias, TypeVar, Unpack, final, overload

from typing_extensions import Buffer

from ._access import AccessList
from ._entry import Entry
from ._ring import Newcomer, Plan, Ring, Tuning
from ._settings import ClientSettings, Settings
from ._status import Member, Status

__all__ = [
    "CLIENT_SETTINGS",
    "KINDS",
    "NODE_SETTINGS",
    "Awaited",
    "Check",
    "Client",
    "Node",
    "Scan",
    "Transaction",
    "__version__",
    "_panic",
    "close_all",
    "connect",
    "end_logs",
    "logs_draining",
    "open",
    "run",
    "take_logs",
]

_Bytes: TypeAlias = Buffer | str
_Consistency: TypeAlias = Literal["linearizable", "lease", "stale"]
_Prefer: TypeAlias = Literal["leader", "nearest"]
_Change: TypeAlias = tuple[Literal["put"], _Bytes, _Bytes] | tuple[Literal["delete"], _Bytes]
_T = TypeVar("_T")
_T_co = TypeVar("_T_co", covariant=True)

__version__: str
KINDS: Final[tuple[tuple[int, str, bool, bool], ...]]
NODE_SETTINGS: Final[list[tuple[str, str]]]
CLIENT_SETTINGS: Final[list[tuple[str, str]]]

def connect(endpoints: str, *, timeout: float = 5.0, **settings: Unpack[ClientSettings]) -> Client: ...
def open(path: str | PathLike[str], **settings: Unpack[Settings]) -> Client: ...
def close_all() -> None: ...
def run(arguments: Sequence[str]) -> int: ...
def take_logs(debug: bool) -> list[tuple[str, int, str]] | None: ...
def logs_draining() -> bool: ...
def end_logs() -> bool: ...
def _panic(client: Client | None = None) -> None: ...
@final
class Awaited:
    def __new__(cls) -> Self: ...
    def connect(self, endpoints: str, timeout: float, **settings: Any) -> Future[Client]: ...
    def open(self, path: str | PathLike[str], **settings: Any) -> Future[Client]: ...
    def node(self, data_dir: str | PathLike[str] | None, **settings: Any) -> Future[Node]: ...
    def status(self, node: Node) -> Future[Status]: ...
    def leave(self, node: Node) -> Future[None]: ...
    def metrics(self, node: Node) -> Future[str]: ...
    def departed(self, node: Node) -> Future[None]: ...

@final
class Node:
    __signature__: ClassVar[Signature]
    def __new__(cls, data_dir: str | PathLike[str] | None = None, **settings: Unpack[Settings]) -> Self: ...
    @property
    def id(self) -> str: ...
    @property
    def cluster(self) -> str: ...
    @property
    def address(self) -> str: ...
    @property
    def http_address(self) -> str | None: ...
    def metrics(self) -> str: ...
    def client(self) -> Client: ...
    def status(self) -> Status: ...
    def leave(self, *, timeout: float | None = None) -> None: ...
    def wait_departed(self, *, timeout: float | None = None) -> bool: ...
    def close(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *_exception: BaseException | type[BaseException] | TracebackType | None) -> None: ...

@final
class Client:
    def put(
        self,
        key: _Bytes,
        value: _Bytes,
        *,
        if_revision: int | None = None,
        if_absent: bool = False,
        timeout: float | None = None,
    ) -> int: ...
    @overload
    def get(
        self,
        key: _Bytes,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[True] = True,
        timeout: float | None = None,
    ) -> bytes | None: ...
    @overload
    def get(
        self,
        key: _Bytes,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        copy: Literal[False],
        timeout: float | None = None,
    ) -> memoryview | None: ...
    def get_entry(
        self,
        key: _Bytes,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: float | None = None,
    ) -> Entry | None: ...
    def get_many(
        self,
        keys: Iterable[_Bytes],
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: float | None = None,
    ) -> dict[bytes, bytes | None]: ...
    def put_many(
        self,
        mapping_or_pairs: Mapping[Any, _Bytes] | Iterable[tuple[_Bytes, _Bytes]],
        *,
        timeout: float | None = None,
    ) -> dict[bytes, int]: ...
    def batch(
        self,
        changes: Iterable[_Change],
        *,
        timeout: float | None = None,
    ) -> list[int | bool]: ...
    @overload
    def scan(
        self,
        *,
        prefix: _Bytes | None = None,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: float | None = None,
    ) -> Scan[tuple[bytes, bytes]]: ...
    @overload
    def scan(
        self,
        *,
        prefix: _Bytes | None = None,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: float | None = None,
    ) -> Scan[bytes]: ...
    def update(
        self,
        key: _Bytes,
        change: Callable[[bytes | None], _Bytes | None],
        *,
        timeout: float | None = None,
    ) -> int | None: ...
    def delete(
        self,
        key: _Bytes,
        *,
        if_revision: int | None = None,
        timeout: float | None = None,
    ) -> bool: ...
    def transact(self, function: Callable[[Transaction], _T], *, timeout: float | None = None) -> _T: ...
    def commit(
        self,
        checks: Iterable[Check],
        writes: Iterable[_Change],
        *,
        timeout: float | None = None,
    ) -> list[int | bool]: ...
    def increment(self, key: _Bytes, by: int = 1, *, timeout: float | None = None) -> int: ...
    def count(
        self,
        prefix: _Bytes | None = None,
        *,
        consistency: _Consistency = "linearizable",
        prefer: _Prefer = "leader",
        timeout: float | None = None,
    ) -> int: ...
    def delete_prefix(self, prefix: _Bytes, *, allow_all: bool = False, timeout: float | None = None) -> int: ...
    def __getitem__(self, key: _Bytes, /) -> bytes: ...
    def __setitem__(self, key: _Bytes, value: _Bytes, /) -> None: ...
    def __delitem__(self, key: _Bytes, /) -> None: ...
    def __contains__(self, key: _Bytes, /) -> bool: ...
    def __iter__(self) -> Scan[bytes]: ...
    def status(self) -> Status: ...
    def members(self) -> list[Member]: ...
    def ring(self) -> Ring: ...
    def plan(
        self,
        *,
        with_nodes: Sequence[Newcomer] = (),
        without_nodes: Sequence[str] = (),
        timeout: float | None = None,
    ) -> Plan: ...
    def leave(self, node: str, *, timeout: float | None = None) -> None: ...
    def remove(self, node: str, *, force: bool = False, timeout: float | None = None) -> None: ...
    def transfer(self, partition: int, node: str, *, timeout: float | None = None) -> None: ...
    def finalize_upgrade(self, *, timeout: float | None = None) -> None: ...
    def tune(
        self,
        *,
        moves_per_node: int | None = None,
        move_rate: int | None = None,
        paused: bool | None = None,
        dead_node_timeout: float | None = None,
        max_dead_fraction: float | None = None,
        timeout: float | None = None,
    ) -> Tuning: ...
    def add_user(self, user: str, *, timeout: float | None = None) -> None: ...
    def remove_user(self, user: str, *, timeout: float | None = None) -> None: ...
    def add_role(self, role: str, *, timeout: float | None = None) -> None: ...
    def remove_role(self, role: str, *, timeout: float | None = None) -> None: ...
    def grant_role(self, user: str, role: str, *, timeout: float | None = None) -> None: ...
    def revoke_role(self, user: str, role: str, *, timeout: float | None = None) -> None: ...
    def grant_prefix(
        self,
        role: str,
        prefix: _Bytes,
        permission: Literal["read", "write", "readwrite"],
        *,
        timeout: float | None = None,
    ) -> None: ...
    def revoke_prefix(self, role: str, prefix: _Bytes, *, timeout: float | None = None) -> None: ...
    def create_token(self, user: str, *, timeout: float | None = None) -> str: ...
    def revoke_token(self, id: str, *, timeout: float | None = None) -> None: ...
    def access_list(self, *, timeout: float | None = None) -> AccessList: ...
    def close(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *_exception: BaseException | type[BaseException] | TracebackType | None) -> None: ...

@final
class Check:
    @staticmethod
    def revision(key: _Bytes, revision: int) -> Check: ...
    @staticmethod
    def absent(key: _Bytes) -> Check: ...
    @staticmethod
    def range(start: _Bytes, end: _Bytes | None = None) -> Check: ...
    @staticmethod
    def prefix(prefix: _Bytes) -> Check: ...

@final
class Transaction:
    def get(self, key: _Bytes) -> bytes | None: ...
    def get_many(self, keys: Iterable[_Bytes]) -> dict[bytes, bytes | None]: ...
    @overload
    def scan(
        self,
        *,
        prefix: _Bytes | None = None,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[False] = False,
    ) -> list[tuple[bytes, bytes]]: ...
    @overload
    def scan(
        self,
        *,
        prefix: _Bytes | None = None,
        start: _Bytes | None = None,
        end: _Bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: Literal[True],
    ) -> list[bytes]: ...
    def put(self, key: _Bytes, value: _Bytes) -> None: ...
    def delete(self, key: _Bytes) -> None: ...

@final
class Scan(Generic[_T_co]):
    def __iter__(self) -> Self: ...
    def __next__(self) -> _T_co: ...
    def close(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *_exception: BaseException | type[BaseException] | TracebackType | None) -> None: ...
    @classmethod
    def __class_getitem__(cls, item: Any, /) -> GenericAlias: ...
