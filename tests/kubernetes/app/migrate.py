"""A migration for an init container, as docs/kubernetes.md describes it. It counts its runs."""

import os

import distkv

with distkv.connect(os.environ["STORE_URL"]) as db, db.lock("migration"):
    db.increment("migrations")
