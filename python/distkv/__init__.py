"""distkv: a strongly consistent, distributed key-value store inside the process that uses it.

    >>> import distkv
    >>> with distkv.open("data") as db:                       # a store of one node, in this process
    ...     revision = db.put("greeting", "hello")
    >>> with distkv.Node("n1") as node:                       # a member of a cluster, here its first
    ...     with distkv.connect(node.address) as db:          # a client of one
    ...         db.get("greeting")

`open`, `connect` and `Node.client` all return a `Client`. A client is a mapping, too, and `Map` is a dictionary of
the keys with a prefix; `JsonMap` is one with JSON values. `distkv.aio` has the same operations for asyncio, and
`distkv.contrib` has adapters for Django, Celery, Flask-Caching, `limits` and LangGraph.

Calls block without holding the GIL, may be made from any thread, and can be interrupted with Ctrl-C. Errors are
subclasses of `Error`. Whatever is still open when the interpreter exits is closed.
"""

import atexit
import importlib
from types import ModuleType

from . import (  # noqa: F401 (used by the extension module)
    _client_mapping,
    _deferred,
    _gevent,
    _logs,
    _native,
    _records,
    _settings,
    _sigterm,
    _uwsgi,
)
from ._by_key import ByKey
from ._coordination import Fence, Ttl
from ._entry import Entry
from ._errors import (
    CancelledError,
    ClosedError,
    ConflictError,
    CorruptionError,
    Error,
    ForkedError,
    InternalError,
    InvalidArgumentError,
    NotFoundError,
    OverloadedError,
    PermissionDeniedError,
    SessionExpiredError,
    StorageFullError,
    TimeoutError,
    TooLargeError,
    UnauthenticatedError,
    UnavailableError,
    UnsupportedError,
    WouldDeadlockError,
    WrongClusterError,
)
from ._json_map import JsonMap
from ._map import Map
from ._mutex import Mutex
from ._native import (
    Check,
    Client,
    Event,
    Job,
    Lease,
    Lock,
    Node,
    Scan,
    Transaction,
    Watch,
    __version__,
    connect,
    key,
    key_parts,
    open,
    restore,
    verify_backup,
)
from ._queue import Queue
from ._reports import (
    # BEGIN GENERATED: python_imports
    AccessList,
    BackupInfo,
    Colocation,
    DeadJob,
    Grant,
    HealthReport,
    Member,
    MemberLevel,
    Move,
    NodeLoad,
    PartitionStatus,
    Plan,
    PlannedLoad,
    PlannedMove,
    PlannedSplit,
    QueueInfo,
    QueueStats,
    Ring,
    RoleInfo,
    Scaling,
    ScalingPlan,
    ScalingStatus,
    SplitStatus,
    Status,
    UpgradeStatus,
    UserInfo,
    # END GENERATED
)
from ._ring import Newcomer, Tuning
from ._snapshot import Snapshot
from ._verdict import Verdict

__all__ = [
    # BEGIN GENERATED: python_exports
    "AccessList",
    "BackupInfo",
    "Colocation",
    "DeadJob",
    "Grant",
    "HealthReport",
    "Member",
    "MemberLevel",
    "Move",
    "NodeLoad",
    "PartitionStatus",
    "Plan",
    "PlannedLoad",
    "PlannedMove",
    "PlannedSplit",
    "QueueInfo",
    "QueueStats",
    "Ring",
    "RoleInfo",
    "Scaling",
    "ScalingPlan",
    "ScalingStatus",
    "SplitStatus",
    "Status",
    "UpgradeStatus",
    "UserInfo",
    # END GENERATED
    "ByKey",
    "CancelledError",
    "Check",
    "Client",
    "ClosedError",
    "ConflictError",
    "CorruptionError",
    "Entry",
    "Error",
    "Event",
    "Fence",
    "ForkedError",
    "InternalError",
    "InvalidArgumentError",
    "Job",
    "JsonMap",
    "Lease",
    "Lock",
    "Map",
    "Mutex",
    "Newcomer",
    "Node",
    "NotFoundError",
    "OverloadedError",
    "PermissionDeniedError",
    "Queue",
    "Scan",
    "SessionExpiredError",
    "Snapshot",
    "StorageFullError",
    "TimeoutError",
    "TooLargeError",
    "Transaction",
    "Ttl",
    "Tuning",
    "UnauthenticatedError",
    "UnavailableError",
    "UnsupportedError",
    "Verdict",
    "Watch",
    "WouldDeadlockError",
    "WrongClusterError",
    "__version__",
    "connect",
    "key",
    "key_parts",
    "open",
    "restore",
    "verify_backup",
]


def __getattr__(name: str) -> ModuleType:
    # Not everybody wants asyncio, which takes longer to import than all else here.
    if name == "aio":
        return importlib.import_module("distkv.aio")
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


_client_mapping.install()
_settings.describe(Node, _native.NODE_SETTINGS)
# These run in reverse order, so records from closing are delivered too.
atexit.register(_logs.finish)
atexit.register(_native.close_all)
atexit.register(_gevent.stop)
atexit.register(_sigterm.finish)
_sigterm.follow_celery()
if _uwsgi.is_master():
    _native.close_before_uwsgi_reload()
