"""The service of kubernetes-embedded.yaml. It counts visits in the cluster that its own instances form."""

import os
from wsgiref.types import StartResponse, WSGIEnvironment

import distkv

# This starts the node. The preStop hook or SIGTERM drains it.
db = distkv.connect(os.environ["STORE_URL"])


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    """Answers with the number of this visit."""
    start_response("200 OK", [("Content-Type", "text/plain")])
    if environ["PATH_INFO"] == "/started":  # for the startup probe
        return []
    return [f"{db.increment('visits')}\n".encode()]
