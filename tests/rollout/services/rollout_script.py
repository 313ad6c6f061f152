"""A service without a framework. It writes once a second, or only once while the file `idle` is beside its journal."""

import os
import signal
import sys
import time
from pathlib import Path

import distkv
from rollout_work import work

journal = Path(os.environ["JOURNAL"])
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with distkv.connect(os.environ["STORE_URL"]) as db, journal.with_suffix(".times").open("w", buffering=1) as times:

    def put(key: str) -> None:
        """Also records how long the write took."""
        while times.tell() and journal.with_name("idle").exists():
            time.sleep(1)
        began = time.monotonic()
        db.put(key, key)
        times.write(f"{began} {time.monotonic() - began}\n")

    work(put)
