"""The example's shop with two more routes: `PUT /orders/NAME` stores an order, and `GET /orders` lists them."""

from wsgiref.types import StartResponse, WSGIEnvironment

import shop


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    key = environ["PATH_INFO"].removeprefix("/")
    if key.startswith("orders/"):
        shop.db.put(key, "paid")
        lines = []
    elif key == "orders":
        lines = [name.removeprefix(b"orders/") + b"\n" for name, _ in shop.db.scan(prefix="orders/")]
    else:
        return shop.app(environ, start_response)
    start_response("200 OK", [("Content-Type", "text/plain")])
    return lines
