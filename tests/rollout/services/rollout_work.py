"""Work that lasts until SIGKILL. Shop.java and shop.c do the same."""

import logging
import os
import time
from collections.abc import Callable
from itertools import count

logging.basicConfig(level=logging.INFO, format="%(asctime)s [%(process)d] %(levelname)s %(name)s %(message)s")


def work(put: Callable[[str], object], pause: float = 1) -> None:
    """Has `put` store new keys as their own values, and appends `ok KEY` or `failed KEY` to the file in JOURNAL."""
    with open(os.environ["JOURNAL"], "a", buffering=1) as journal:
        for number in count():
            key = f"/busy/{os.environ['POD_IP']}/{number}"
            try:
                put(key)
                journal.write(f"ok {key}\n")
            except Exception as error:
                logging.error("writing %s failed: %r", key, error)
                journal.write(f"failed {key}\n")
            time.sleep(pause)
