"""The script operations for TTLs, leases, locks, elections, jobs and watches."""

import math
import time
from contextlib import AsyncExitStack, suppress
from types import SimpleNamespace
from typing import Any

import distkv
from values import Differs
from verbs import Face, in_seconds

OF_CLIENTS = {"ttl", "leader", "lease", "lock", "try_lock", "campaign", "claim", "watch", "observe"}
OF_HANDLES = {"revoke", "release", "ack", "retry", "renew", "is_lost", "wait_lost", "events", "unwatch"}
OF_HANDLES |= {"release_job", "fail_job"}
OPERATIONS = OF_CLIENTS | OF_HANDLES
WAIT = 10.0


class Coordination:
    """The watches, leases, locks and jobs of one script."""

    def __init__(self, face: Face) -> None:
        self._face = face
        self._cursors: dict[str, str] = {}
        self.handles: dict[str, Any] = {}
        self.cleanup = AsyncExitStack()

    async def call(self, client: Any, verb: str, given: dict[str, Any]) -> Any:
        """Runs one of `OPERATIONS`."""
        options = in_seconds(given)
        if verb in OF_HANDLES:
            return await self._use(verb, options.pop("handle"), options)
        if "wait" in options:
            options["timeout"] = options.pop("wait")
        if "cursor_of" in options:
            options["cursor"] = self._cursors[options.pop("cursor_of")]
        name = "" if verb in ("ttl", "leader") else options.pop("handle")
        target = client.queue(options.pop("queue")) if verb == "claim" else client
        result = await self._face.do(getattr(target, verb), **options)
        if result is None:
            return None
        if verb == "leader":
            return result.value
        if verb == "ttl":
            seconds = None if result.remaining is None else math.ceil(result.remaining / 100) * 100
            return SimpleNamespace(expires=seconds is not None, leased=result.leased, seconds=seconds)
        self.handles[name] = result
        end = {"lease": "revoke", "claim": "retry", "watch": "close", "observe": "close"}.get(verb, "release")
        self.cleanup.push_async_callback(self._end, getattr(result, end))
        if verb == "claim":
            return result
        return result.token if end == "release" else None

    async def _end(self, method: Any) -> None:
        with suppress(distkv.Error):
            await self._face.do(method)

    async def _use(self, verb: str, name: str, options: dict[str, Any]) -> Any:
        handle = self.handles[name]
        match verb:
            case "revoke" | "release" | "ack" | "retry" | "renew" | "release_job" | "fail_job":
                return await self._face.do(getattr(handle, verb.removesuffix("_job")), **options)
            case "unwatch":
                return await self._face.do(handle.close, **options)
            case "events":
                return await self._events(name, **options)
            case "is_lost" if not options:
                return handle.lost
            case "wait_lost" if not options:
                if not await self._face.do(handle.wait_lost, WAIT):
                    raise Differs(f"`{name}` was not lost in time")
                return None
        raise TypeError(f"`{verb}` does not take {sorted(options)}")

    async def _events(self, name: str, count: int) -> list[list[Any]]:
        deadline = time.monotonic() + WAIT
        events: list[list[Any]] = []
        while len(events) < count:
            event = await self._face.do(self.handles[name].next, max(0, deadline - time.monotonic()))
            if event is None:
                raise Differs(f"only these events arrived in time: {events}")
            self._cursors[name] = event.cursor
            events.append([event.key, event.value])
        return sorted(events, key=lambda event: event[0])
