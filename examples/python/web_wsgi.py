"""Counters in a store that all workers of a WSGI server share.

    gunicorn -w 4 web_wsgi:app
    curl -X POST localhost:8000/visits

A request with an `Idempotency-Key` header counts once, however often it is repeated.
"""

import os
import sys
from wsgiref.types import StartResponse, WSGIEnvironment

import distkv

TIMEOUT = 30

# Each worker imports this module. With --preload only the master does, and the workers reconnect.
db = distkv.open(os.environ.get("DATA_DIR", "web-data"), shared=True)
sys.stderr.write(f"worker {os.getpid()} opened the store\n")


def increment_once(tx: distkv.Transaction, counter: str, request: str) -> int:
    if (earlier := tx.get(request)) is not None:
        return int(earlier)
    value = int(tx.get(counter) or 0) + 1
    tx.put(counter, str(value))
    tx.put(request, str(value), ttl=3600)
    return value


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    counter = f"counter{environ['PATH_INFO']}"
    if request_id := environ.get("HTTP_IDEMPOTENCY_KEY"):
        value = db.transact(lambda tx: increment_once(tx, counter, f"request/{request_id}"), timeout=TIMEOUT)
    else:
        value = db.increment(counter, timeout=TIMEOUT)
    body = f"{value}\n".encode()
    start_response("200 OK", [("Content-Type", "text/plain"), ("Content-Length", str(len(body)))])
    return [body]
