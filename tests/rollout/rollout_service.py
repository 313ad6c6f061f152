"""The service under test: PUT stores the body under the path, and GET returns it. It has no start or exit hook."""

import logging
import os
from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

import distkv
from distkv.contrib.cachelib import Cache

logging.basicConfig(level=logging.INFO, format="%(asctime)s [%(process)d] %(levelname)s %(name)s %(message)s")
cache = Cache(os.environ["LOCATION"], default_timeout=0)


def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    """Answers `ok VALUE` or `error TEXT`. The headers come first, and tell the caller that a worker has the request."""
    key, value = environ["PATH_INFO"], environ["wsgi.input"].read()
    start_response("200 OK", [])
    yield b""
    try:
        if environ["REQUEST_METHOD"] == "PUT":
            yield b"ok " if cache.set(key, value) else b"error not stored"
        else:
            yield b"ok " + (cache.get(key) or b"")
    except distkv.Error as error:
        logging.error("request for %s failed: %r", key, error)
        yield f"error {error!r}".encode()
