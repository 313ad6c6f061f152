"""The service of kubernetes-embedded.yaml. It counts visits in the cluster that its own instances form."""

import os
from wsgiref.types import StartResponse, WSGIEnvironment

from distkv.contrib.cachelib import Cache

# This starts the node. The preStop hook or SIGTERM drains it.
cache = Cache(os.environ["LOCATION"], default_timeout=0)


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    """Answers with the number of this visit."""
    if environ["PATH_INFO"] == "/started":
        start_response("200 OK", [])
        return []
    visits = cache.inc("visits")
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"{visits}\n".encode()]
