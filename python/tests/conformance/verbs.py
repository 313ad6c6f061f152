"""What the verbs of the scripts are in Python: once for `distkv`, whose calls are made on threads, once for
`distkv.aio`. Arguments that a verb does not know are a `TypeError`, which fails the script."""

import asyncio
import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice
from types import SimpleNamespace
from typing import Any

import distkv
from distkv import aio


class Raised(Exception):
    """The exception of the action `raise`."""


class Body:
    """The function of a `transact` step, and a record of what it did."""

    def __init__(self, client: Any, actions: list[list[Any]], handles: dict[str, Any]) -> None:
        self._client = client
        self._handles = handles
        self._actions = actions
        self.error = Raised()
        self.attempts = 0
        self.reads: list[Any] = []

    def run(self, tx: distkv.Transaction) -> None:
        """The function for `distkv`."""
        for action in self._begin():
            self._record(action, self._start(tx, action))

    async def run_async(self, tx: aio.Transaction) -> None:
        """The function for `distkv.aio`."""
        for action in self._begin():
            result = self._start(tx, action)
            self._record(action, await result if inspect.isawaitable(result) else result)

    def _begin(self) -> list[list[Any]]:
        self.attempts += 1
        self.reads = []
        return self._actions

    def _start(self, tx: Any, action: list[Any]) -> Any:
        match action:
            case ["get" | "get_many" | "put" | "delete" | "add" as method, *arguments]:
                return getattr(tx, method)(*arguments)
            case ["put_ttl" | "put_lease" | "put_keep", *_]:
                _, key, value, expiry = as_write(action, self._handles)
                return tx.put(key, value, **expiry)
            case ["fence" | "ack" as method, handle]:
                return getattr(tx, method)(self._handles[handle])
            case ["enqueue", queue, value, delay_ms]:
                return tx.enqueue(queue, value, delay=delay_ms / 1000)
            case ["increment", key, by, options]:
                return tx.increment(key, by, **in_seconds(options))
            case ["scan", options]:
                return tx.scan(**options)
            case ["interfere", key, value]:
                return self._client.put(key, value) if self.attempts == 1 else None
            case ["raise"]:
                raise self.error
        raise TypeError(f"unknown action `{action[0]}`")

    def _record(self, action: list[Any], result: Any) -> None:
        match action:
            case ["get_many", keys]:
                self.reads.append([result[as_bytes(key)] for key in keys])
            case ["get" | "scan" | "increment" | "enqueue", *_]:
                self.reads.append(result)


class Face(ABC):
    """One of the two ways to call distkv."""

    lacks: dict[str, str]
    """What it lacks by its nature, and why."""

    @abstractmethod
    async def do(self, function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        """What a call comes to."""

    @abstractmethod
    async def open(self, data_dir: str | None = None, **options: Any) -> Any:
        """A node that has started."""

    @abstractmethod
    async def connect(self, endpoints: str, **options: Any) -> Any:
        """A client that is connected."""

    @abstractmethod
    async def scan(self, client: Any, take: int | None, **options: Any) -> list[Any]:
        """What a scan gives, or as much of it as is to be taken."""


class Waiting(Face):
    """`distkv`."""

    lacks = {
        "callbacks": "the library never calls back into Python on a thread of its own",
        "cancelling": "a call that blocks is ended by its deadline, or by closing its client",
    }

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(128)

    async def do(self, function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        call = partial(function, *arguments, **options)
        return await asyncio.get_running_loop().run_in_executor(self._threads, call)

    async def open(self, data_dir: str | None = None, **options: Any) -> Any:
        return await self.do(distkv.Node, data_dir, **options)

    async def connect(self, endpoints: str, **options: Any) -> Any:
        return await self.do(distkv.connect, endpoints, **options)

    async def scan(self, client: Any, take: int | None, **options: Any) -> list[Any]:
        def taken() -> list[Any]:
            with client.scan(**options) as scan:
                return list(islice(scan, take))

        return list(await self.do(taken))


class Awaiting(Face):
    """`distkv.aio`."""

    lacks = {"callbacks": "the library never calls back into Python on a thread of its own"}

    async def do(self, function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        return await function(*arguments, **options)

    async def open(self, data_dir: str | None = None, **options: Any) -> Any:
        return await aio.Node(data_dir, **options)

    async def connect(self, endpoints: str, **options: Any) -> Any:
        return await aio.connect(endpoints, **options)

    async def scan(self, client: Any, take: int | None, **options: Any) -> list[Any]:
        taken: list[Any] = []
        async with client.scan(**options) as scan:
            while take is None or len(taken) < take:
                one = await anext(scan, None)
                if one is None:
                    break
                taken.append(one)
        return taken


async def of_client(face: Face, client: Any, verb: str, given: dict[str, Any], handles: dict[str, Any]) -> Any:
    """A verb of a client."""
    options = in_seconds(given)
    for name in options.keys() & {"lease", "fence"}:
        options[name] = handles[options[name]]
    match verb:
        case "get":
            return await face.do(client.get_entry, **options)
        case "get_many":
            keys = options.pop("keys")
            found = await face.do(client.get_many, keys, **options)
            return [found[as_bytes(key)] for key in keys]
        case "put_many":
            pairs = options.pop("pairs")
            return list((await face.do(client.put_many, pairs, **options)).values())
        case "scan":
            return await face.scan(client, options.pop("take", None), **options)
        case "update":
            appended = options.pop("append", None)
            change = partial(append, None if appended is None else as_bytes(appended))
            return await face.do(client.update, options.pop("key"), change, **options)
        case "commit":
            checks = [getattr(distkv.Check, kind)(*arguments) for kind, *arguments in options.pop("checks")]
            writes = [as_write(write, handles) for write in options.pop("writes")]
            return await face.do(client.commit, checks, writes, **options)
        case "transact":
            body, raised = Body(client, options.pop("body"), handles), False
            try:
                await face.do(client.transact, body.run_async if isinstance(face, Awaiting) else body.run, **options)
            except Raised as error:
                raised = error is body.error
            return SimpleNamespace(attempts=body.attempts, raised=raised, reads=body.reads)
        case "plan" | "plan_scaling":
            newcomers = [distkv.Newcomer(**newcomer) for newcomer in options.pop("with", [])]
            leavers = options.pop("without", [])
            return await face.do(getattr(client, verb), with_nodes=newcomers, without_nodes=leavers, **options)
        case _ if hasattr(client, verb):
            result = await face.do(getattr(client, verb), **options)
            return result.problems if isinstance(result, distkv.Verdict) else result
    raise TypeError(f"a client has no verb `{verb}`")


async def of_node(face: Face, node: Any, verb: str, given: dict[str, Any]) -> Any:
    """A verb of a node, but `client`."""
    match verb:
        case "id" | "cluster" | "address" if not given:
            return getattr(node, verb)
        case "departed":
            return await face.do(node.wait_departed, **in_seconds(given))
        case "drain" | "leave" | "close":
            return await face.do(getattr(node, verb), **in_seconds(given))
    raise TypeError(f"a node has no verb `{verb}`, or not with {sorted(given)}")


def in_seconds(given: dict[str, Any]) -> dict[str, Any]:
    """Arguments whose times are in seconds, as everywhere in Python."""
    ms = {name for name in given if name.endswith("_ms")}
    return {
        name.removesuffix("_ms"): value / 1000 if name in ms and value is not None else value
        for name, value in given.items()
    }


def as_write(write: list[Any], handles: dict[str, Any]) -> list[Any]:
    """A script's write in the form that `commit` takes."""
    match write:
        case ["put_ttl", key, value, ttl_ms]:
            return ["put", key, value, {"ttl": ttl_ms / 1000}]
        case ["put_lease", key, value, handle]:
            return ["put", key, value, {"lease": handles[handle]}]
        case ["put_keep", key, value]:
            return ["put", key, value, {"keep_ttl": True}]
    return write


def append(appended: bytes | None, value: bytes | None) -> bytes | None:
    """The change of an update: the old value with something behind it, or none."""
    return None if appended is None else (value or b"") + appended


def as_bytes(key: str | bytes) -> bytes:
    """A key as results have it."""
    return key.encode() if isinstance(key, str) else key
