"""Where one script is played: its nodes, clients and calls under way, by name."""

import asyncio
import time
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import distkv
from distkv import aio

from coordination import OPERATIONS, Coordination
from values import Differs, Saved, compare, resolve
from verbs import Face, as_bytes, in_seconds, of_client, of_node
from worker import work

PATIENCE = 60.0
PAUSE = 0.02

STEP = {"call", "on", "with", "gives", "fails", "as", "eventually", "at_once", "start", "why"}
FAILURE = {"kind", "retryable", "maybe_applied", "revision", "check", "names"}


class Stage:
    """A script's things. What it opens is closed when `with` ends, clients first."""

    def __init__(self, face: Face, mode: str) -> None:
        self._face = face
        self._thin = mode == "thin"
        self._named: dict[str, Any] = {}
        self._calls: dict[str, asyncio.Task[Any]] = {}
        self._saved: Saved = {}
        self._directories: dict[str, str] = {}
        self._nodes = AsyncExitStack()
        self._clients = AsyncExitStack()
        self._coordination = Coordination(face)

    async def play(self, script: dict[str, Any]) -> None:
        """Plays a script; raises `Differs` at the first step that does not come out as it says."""
        async with self._nodes, self._clients, self._coordination.cleanup:
            await self._open("node", self._resolved(script.get("node", {})))
            await self._client_of("client", self._named["node"])
            for number, step in enumerate(script["steps"], 1):
                try:
                    await self._step(step)
                except Exception as error:
                    said = error if isinstance(error, Differs) else repr(error)
                    raise Differs(f"step {number}: {step['call']}: {said}") from error

    async def _step(self, step: dict[str, Any]) -> None:
        if unknown := step.keys() - STEP:
            raise Differs(f"a step has no {sorted(unknown)}")
        until = time.monotonic() + PATIENCE
        while True:
            try:
                return await self._once(step)
            except Differs:
                if not step.get("eventually") or time.monotonic() >= until:
                    raise
            await asyncio.sleep(PAUSE)

    async def _once(self, step: dict[str, Any]) -> None:
        if len(step.keys() & {"gives", "fails", "start"}) != 1:
            raise Differs("a step has `gives`, `fails` or `start`")
        if "start" in step:
            self._calls[step["start"]] = asyncio.create_task(self._call(step))
            # So that it is on its way before anything else is asked.
            await asyncio.sleep(0)
            return
        calls = [self._call(step) for _ in range(step.get("at_once", 1))]
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            self._judge(step, outcome)

    def _judge(self, step: dict[str, Any], outcome: Any) -> None:
        told: distkv.Error
        match outcome:
            case asyncio.CancelledError():
                told = distkv.CancelledError("cancelled")
            case distkv.Error():
                told = outcome
            case BaseException():
                raise outcome
            case _ if "fails" in step:
                raise Differs(f"does not fail, and gives {outcome!r:.200}")
            case _:
                return compare(step["gives"], outcome, self._saved)
        if "gives" in step:
            raise Differs(f"fails with {told!r}") from told
        self._failed(step["fails"], told)

    def _failed(self, expected: dict[str, Any], error: distkv.Error) -> None:
        if unknown := expected.keys() - FAILURE:
            raise Differs(f"a failure has no {sorted(unknown)}")
        kinds = expected.get("kind", error.kind)
        if error.kind not in ([kinds] if isinstance(kinds, str) else kinds):
            raise Differs(f"fails with another kind: {error!r}")
        for sign in expected.keys() & {"retryable", "maybe_applied"}:
            if getattr(error, sign) is not expected[sign]:
                raise Differs(f"fails with another `{sign}`: {error!r}")
        for name in expected.get("names", []):
            if name not in str(error):
                raise Differs(f"fails without naming `{name}`: {error!r}")
        for field in expected.keys() & {"revision", "check"}:
            compare(expected[field], getattr(error, field, None), self._saved)

    def _call(self, step: dict[str, Any]) -> Coroutine[Any, Any, Any]:
        """The call of a step."""
        verb, given, on = step["call"], self._resolved(step.get("with", {})), step.get("on", "client")
        match verb, self._named.get(on):
            case "open", _:
                return self._open(step["as"], given)
            case "connect", _:
                return self._connect(step["as"], given)
            case "write", _:
                return self._write(**given)
            case "finish", _:
                return self._finish(on)
            case "cancel", _:
                return self._cancel(on)
            case "client", distkv.Node() | aio.Node() as node:
                return self._client_of(step["as"], node, **given)
            case _, distkv.Node() | aio.Node() as node:
                return of_node(self._face, node, verb, given)
            case "work", distkv.Client() | aio.Client() as client:
                return work(self._face, client, **in_seconds(given))
            case _, distkv.Client() | aio.Client() as client if verb in OPERATIONS:
                return self._coordination.call(client, verb, given)
            case _, distkv.Client() | aio.Client() as client:
                return of_client(self._face, client, verb, given, self._coordination.handles)
        raise Differs(f"there is no `{on}`")

    async def _write(self, directory: str, name: str, content: str | bytes) -> None:
        Path(directory, name).write_bytes(as_bytes(content))

    async def _finish(self, name: str) -> Any:
        return await self._calls.pop(name)

    async def _cancel(self, name: str) -> None:
        self._calls[name].cancel()

    async def _open(self, name: str, given: dict[str, Any]) -> None:
        options = in_seconds(given)
        if "timeout" in options:
            options["start_timeout"] = options.pop("timeout")
        node = await self._face.open(**options)
        self._nodes.push_async_callback(self._face.do, node.close)
        self._named[name] = node

    async def _connect(self, name: str, given: dict[str, Any]) -> None:
        self._keep(name, await self._face.connect(**in_seconds(given)))

    async def _client_of(self, name: str, node: Any) -> None:
        if self._thin:
            return await self._connect(name, {"endpoints": node.address})
        self._keep(name, node.client())

    def _keep(self, name: str, client: Any) -> None:
        self._clients.push_async_callback(self._face.do, client.close)
        self._named[name] = client

    def _resolved(self, given: dict[str, Any]) -> dict[str, Any]:
        return {name: resolve(value, self._saved, self._directory) for name, value in given.items()}

    def _directory(self, name: str) -> str:
        if name not in self._directories:
            made = TemporaryDirectory()
            self._nodes.callback(made.cleanup)
            self._directories[name] = made.name
        return self._directories[name]
