"""The service for uvicorn. It opens the store at startup, and never closes it."""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from typing import Any

import distkv
from rollout_work import work

Message = dict[str, Any]
db = distkv.connect(os.environ["STORE_URL"])


def answer(method: str, key: str, value: bytes) -> bytes:
    try:
        if key == "/work":
            work(lambda key: db.put(key, key))
        elif method == "PUT":
            db.put(key, value)
        elif key != "/started":
            return b"ok " + (db.get(key) or b"")
    except distkv.Error as error:
        logging.error("request for %s failed: %r", key, error)
        return f"error {error!r}".encode()
    return b"ok "


async def app(scope: Message, receive: Callable[[], Awaitable[Message]], send: Callable[[Message], Any]) -> None:
    if scope["type"] != "http":
        return
    parts = [await receive()]
    while parts[-1].get("more_body"):
        parts.append(await receive())
    await send({"type": "http.response.start", "status": 200})
    body = await asyncio.to_thread(answer, scope["method"], scope["path"], b"".join(part["body"] for part in parts))
    await send({"type": "http.response.body", "body": body})
