"""The types of a node's settings."""

from collections.abc import Sequence
from typing import TypedDict


class Settings(TypedDict, total=False):
    """The keywords of `distkv.Node`."""

    listen: str
    join: Sequence[str]
    partitions: int | None
    replication_factor: int | None
    vnodes: int | None
    advertise: str | None
    bootstrap: bool
    zone: str | None
    weight: float
    start_timeout: float
    memory_limit: int | None
    log_budget: int | None
    disk_reserve: int | None
    snapshot_rate: int | None
    compaction_rate: int | None
    heartbeat_interval: float | None
    election_timeout: float | None
    bootstrap_expect: int | None
    feature_level: int | None
