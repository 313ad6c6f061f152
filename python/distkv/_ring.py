"""The records for rebalancing that are not generated."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Tuning:
    """The cluster's settings for rebalancing and dead node detection."""

    moves_per_node: int
    """Concurrent incoming moves per node. Default: 1."""
    move_rate: int
    """Each node's rate limit for outgoing moves, in bytes per second. Default: 0, the node's own rate."""
    paused: bool
    """Whether new moves are paused. Moves in progress still finish. Default: False."""
    dead_node_timeout: float
    """Seconds after which an unreachable node is marked dead and its replicas are rebuilt elsewhere. Default: 300."""
    max_dead_fraction: float
    """If this fraction of the nodes is unreachable at once, none is marked dead; 1.001 disables that. Default: 0.5."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Newcomer:
    """A hypothetical node for `Client.plan`."""

    weight: float = 1.0
    """Its relative share of the data, 0.01 to 100."""
    zone: str | None = None
    """Its failure zone, if it has one."""
