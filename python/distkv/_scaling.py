"""Records for partition splits and the replication factor."""

from dataclasses import dataclass

from ._ring import Plan


@dataclass(frozen=True, slots=True, kw_only=True)
class Scaling:
    """The cluster's settings for replication and splits."""

    replication_factor: int
    """Replicas of each partition, given enough nodes: 1 to 9."""
    auto_split: bool
    """Whether partitions split automatically. Default: True, unless the cluster was created with `partitions` or
    below feature level 6."""
    split_size: int
    """The stored bytes above which a partition splits automatically: 1 MiB to 1 TiB. Default: 1 GiB."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionStatus:
    """One partition and its load."""

    partition: int
    """Its number."""
    root: int
    """The root partition that it is, or is a part of."""
    share: float
    """Its fraction of the token space."""
    leader: str | None
    """Its leader's id. None if no leader has answered; its load is then unknown."""
    nodes: tuple[str, ...]
    """The ids of the nodes with a replica."""
    bytes: int
    """Approximate stored bytes of one replica, without recent writes."""
    requests_per_second: int
    """Recent operations per second at its leader."""
    hot: bool
    """Whether it gets at least 200 operations per second, and more than twice its share of all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SplitStatus:
    """A running or waiting split."""

    partition: int
    """The partition."""
    into: tuple[int, ...]
    """The two partitions that replace it."""
    stage: str
    """`waiting`, `copying`, or `finishing` once the new partitions serve requests."""
    waiting_for: str | None
    """Why it has not begun; None if it has, or is about to."""
    bytes: int
    """Approximate stored bytes of the partition."""
    copied: int
    """Uncompressed bytes that its leader has copied."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScalingStatus:
    """The partitions and their splits, as the responding node sees them."""

    roots: int
    """The number of partitions that the cluster was created with."""
    settings: Scaling
    """The current settings."""
    partitions: tuple[PartitionStatus, ...]
    """The partitions, in token order."""
    splits: tuple[SplitStatus, ...]
    """The running splits, and then the waiting ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedSplit:
    """A planned split."""

    partition: int
    """The partition."""
    into: tuple[int, ...]
    """The two partitions that replace it."""
    reason: str
    """`requested`, `size`, or `nodes` for the number of nodes."""
    bytes: int
    """Approximate bytes that each of its nodes copies."""


@dataclass(frozen=True, kw_only=True)
class ScalingPlan(Plan):
    """A `Plan` with the splits that precede its moves."""

    splits: tuple[PlannedSplit, ...]
    """The splits that have not begun, parents before their children."""
