"""The keywords of nodes and clients. A test compares the TypedDicts with the core's table of settings."""

import textwrap
from collections.abc import Sequence
from inspect import Parameter, Signature
from typing import Any, Literal, TypedDict

from ._types import Addresses, Duration, FilePath, Size

# Shown in the signature of `Node`. All other keywords default to None.
_DEFAULTS = {"listen": "127.0.0.1:0", "join": (), "bootstrap": False, "weight": 1.0, "start_timeout": 60.0}


class _TlsSettings(TypedDict, total=False):
    secret: str | list[str] | tuple[str, ...] | None
    secret_file: FilePath | None
    tls_dir: FilePath | None
    tls_ca: FilePath | None
    tls_cert: FilePath | None
    tls_key: FilePath | None
    tls_crl: FilePath | None
    tls_identities: FilePath | None
    tls_server_name: str | None


class Settings(_TlsSettings, total=False):
    """The keywords of `distkv.Node` and `distkv.open`."""

    listen: str
    join: Addresses
    peers: Addresses | None
    cluster_name: str | None
    partitions: int | Literal["auto"] | None
    replication_factor: int | None
    vnodes: int | None
    advertise: str | None
    bootstrap: bool
    zone: str | None
    leader_zone: str | None
    local_reads: bool | None
    weight: float
    start_timeout: Duration
    memory_limit: Size | None
    log_budget: Size | None
    disk_reserve: Size | None
    snapshot_rate: Size | None
    compaction_rate: Size | None
    scrub_rate: Size | None
    scrub_interval: Duration | None
    rebuild: bool | None
    ephemeral: bool | None
    drain_timeout: Duration | None
    backup_dir: FilePath | None
    backup_interval: Duration | None
    backup_keep: int | None
    archive: FilePath | None
    archive_interval: Duration | None
    archive_retention: Duration | None
    heartbeat_interval: Duration | None
    election_timeout: Duration | None
    bootstrap_expect: int | None
    feature_level: int | None
    allow_plaintext: bool | None
    same_user_only: bool | None
    in_memory: bool | None
    http_listen: str | None
    disable_request_metrics: bool | None


class ClientSettings(_TlsSettings, total=False):
    """The keywords of `distkv.connect` for a cluster, other than `timeout`."""

    token: str | None
    cluster_name: str | None


class ConnectSettings(Settings, total=False):
    """The keywords of `distkv.connect` for any location. Only a directory and `:memory:` take those of a node."""

    token: str | None


def describe(node_class: Any, table: Sequence[tuple[str, str]]) -> None:
    """Lists the table's settings in the signature and docstring of `Node`, for `help` and completion."""
    names = (name for name, _ in table if name != "data_dir")
    keywords = (Parameter(name, Parameter.KEYWORD_ONLY, default=_DEFAULTS.get(name)) for name in names)
    data_dir = Parameter("data_dir", Parameter.POSITIONAL_OR_KEYWORD, default=None)
    node_class.__signature__ = Signature([data_dir, *keywords])
    lines = (textwrap.fill(f"{name}: {text}", 100, subsequent_indent="    ") for name, text in table)
    note = 'A size is an integer or text such as "64MiB". A duration is seconds, a timedelta or text such as "5s".'
    node_class.__doc__ = "\n".join([node_class.__doc__ or "", "", *lines, "", note])
