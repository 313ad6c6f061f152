"""The example's shop with two more routes: `PUT /orders/NAME` stores an order, and `GET /orders` lists them."""

import functools
import os
from wsgiref.types import StartResponse, WSGIEnvironment

import distkv
import shop


@functools.cache
def store() -> distkv.Client:
    """Connects on first use, so that a worker starts as the example's does."""
    return distkv.connect(os.environ["LOCATION"])


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    key = environ["PATH_INFO"].removeprefix("/")
    if key.startswith("orders/"):
        store().put(key, "paid")
        lines = []
    elif key == "orders":
        lines = [name.removeprefix(b"orders/") + b"\n" for name, _ in store().scan(prefix="orders/")]
    else:
        return shop.app(environ, start_response)
    start_response("200 OK", [("Content-Type", "text/plain")])
    return lines
