"""The status and cluster administration methods of `distkv.aio.Client`."""

from collections.abc import Sequence
from typing import Any, cast

from ._ring import Newcomer, Plan, Ring, Tuning
from ._scaling import Scaling, ScalingPlan, ScalingStatus
from ._status import Member, Status
from ._types import Duration, Size


class AdministrationMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    async def status(self) -> Status:
        """What the node that answers knows of itself and its cluster."""
        return cast(Status, await self._client.status())

    async def members(self) -> list[Member]:
        """The members of the cluster."""
        return cast(list[Member], await self._client.members())

    async def ring(self) -> Ring:
        """Who holds and leads how much, and the moves under way."""
        return cast(Ring, await self._client.ring())

    async def plan(
        self,
        *,
        with_nodes: Sequence[Newcomer] = (),
        without_nodes: Sequence[str] = (),
        timeout: Duration | None = None,
    ) -> Plan:
        """Which moves are to come, or would be."""
        plan = self._client.plan(with_nodes=with_nodes, without_nodes=without_nodes, timeout=timeout)
        return cast(Plan, await plan)

    async def leave(self, node: str, *, timeout: Duration | None = None) -> None:
        """Has a member leave."""
        await self._client.leave(node, timeout=timeout)

    async def remove(self, node: str, *, force: bool = False, timeout: Duration | None = None) -> None:
        """Removes a member that will not come back."""
        await self._client.remove(node, force=force, timeout=timeout)

    async def transfer(self, partition: int, node: str, *, timeout: Duration | None = None) -> None:
        """Has a partition led by another one of the nodes that hold it."""
        await self._client.transfer(partition, node, timeout=timeout)

    async def finalize_upgrade(self, *, timeout: Duration | None = None) -> None:
        """Raises the feature level, after all nodes were upgraded."""
        await self._client.finalize_upgrade(timeout=timeout)

    async def tune(
        self,
        *,
        moves_per_node: int | None = None,
        move_rate: Size | None = None,
        paused: bool | None = None,
        dead_node_timeout: Duration | None = None,
        max_dead_fraction: float | None = None,
        timeout: Duration | None = None,
    ) -> Tuning:
        """Changes how eagerly the cluster moves replicas and what it takes for dead; what it is then."""
        tuning = self._client.tune(
            moves_per_node=moves_per_node,
            move_rate=move_rate,
            paused=paused,
            dead_node_timeout=dead_node_timeout,
            max_dead_fraction=max_dead_fraction,
            timeout=timeout,
        )
        return cast(Tuning, await tuning)

    async def scaling(self, *, timeout: Duration | None = None) -> ScalingStatus:
        """The scaling settings, each partition with its load, and the running and waiting splits."""
        return cast(ScalingStatus, await self._client.scaling(timeout=timeout))

    async def rescale(
        self,
        *,
        replication_factor: int | None = None,
        auto_split: bool | None = None,
        split_size: Size | None = None,
        timeout: Duration | None = None,
    ) -> Scaling:
        """Changes the replication factor or the settings for splits, and returns the resulting settings."""
        settings = self._client.rescale(
            replication_factor=replication_factor, auto_split=auto_split, split_size=split_size, timeout=timeout
        )
        return cast(Scaling, await settings)

    async def split(self, partition: int, *, timeout: Duration | None = None) -> None:
        """Splits a partition in two. Returns once the request is committed."""
        await self._client.split(partition, timeout=timeout)

    async def plan_scaling(
        self,
        *,
        with_nodes: Sequence[Newcomer] = (),
        without_nodes: Sequence[str] = (),
        replication_factor: int | None = None,
        auto_split: bool | None = None,
        split_size: Size | None = None,
        timeout: Duration | None = None,
    ) -> ScalingPlan:
        """Like `plan`, but also assumes these settings, and lists the splits that precede the moves."""
        plan = self._client.plan_scaling(
            with_nodes=with_nodes,
            without_nodes=without_nodes,
            replication_factor=replication_factor,
            auto_split=auto_split,
            split_size=split_size,
            timeout=timeout,
        )
        return cast(ScalingPlan, await plan)
