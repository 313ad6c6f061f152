"""Counters in a store that all workers of an ASGI server share.

    uvicorn --workers 4 web_asgi:app
    curl -X POST localhost:8000/visits

A request with an `Idempotency-Key` header counts once, however often it is repeated.
"""

import os
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from distkv import aio

TIMEOUT = 30

Message = dict[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]


async def lifespan(state: dict[str, aio.Client], receive: Receive, send: Send) -> None:
    """Keeps the store open from the worker's startup to its shutdown."""
    await receive()
    try:
        state["db"] = await aio.open(os.environ.get("DATA_DIR", "web-data"), shared=True)
    except Exception as error:
        await send({"type": "lifespan.startup.failed", "message": str(error)})
        return
    async with state["db"]:
        sys.stderr.write(f"worker {os.getpid()} opened the store\n")
        await send({"type": "lifespan.startup.complete"})
        await receive()
    await send({"type": "lifespan.shutdown.complete"})


async def increment_once(tx: aio.Transaction, counter: str, request: bytes) -> int:
    if (earlier := await tx.get(request)) is not None:
        return int(earlier)
    value = int(await tx.get(counter) or 0) + 1
    tx.put(counter, str(value))
    tx.put(request, str(value), ttl=3600)
    return value


async def app(scope: Message, receive: Receive, send: Send) -> None:
    if scope["type"] == "lifespan":
        await lifespan(scope["state"], receive, send)
        return
    db: aio.Client = scope["state"]["db"]
    counter = f"counter{scope['path']}"
    if request_id := dict(scope["headers"]).get(b"idempotency-key"):
        value = await db.transact(lambda tx: increment_once(tx, counter, b"request/" + request_id), timeout=TIMEOUT)
    else:
        value = await db.increment(counter, timeout=TIMEOUT)
    body = f"{value}\n".encode()
    headers = [(b"content-type", b"text/plain"), (b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body})
