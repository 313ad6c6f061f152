"""The service for gunicorn: PUT stores the body under the path, and GET returns it. It has no exit hook."""

import logging
import os
from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

import distkv
from distkv.contrib.cachelib import Cache
from rollout_work import work

cache = Cache(os.environ["STORE_URL"], default_timeout=0)


def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    """Answers `ok VALUE` or `error TEXT`. The headers come first, and tell the caller that a worker has the request."""
    key, value = environ["PATH_INFO"], environ["wsgi.input"].read()
    start_response("200 OK", [])
    yield b""
    try:
        if key == "/work":
            work(lambda key: cache.set(key, key.encode()))
        elif environ["REQUEST_METHOD"] == "PUT":
            yield b"ok " if cache.set(key, value) else b"error not stored"
        elif key != "/started":
            yield b"ok " + (cache.get(key) or b"")
    except distkv.Error as error:
        logging.error("request for %s failed: %r", key, error)
        yield f"error {error!r}".encode()
