"""A process of `test_shared_cache.py`: reads and writes a few keys, and records each call that returns.

Its arguments are the store's directory, its settings, and the directory for the records. SIGUSR1 makes it fork.
"""

import json
import os
import random
import signal
import sys
import time
import warnings
from contextlib import suppress

import distkv

# A transaction keeps these equal. They are in several partitions, so it locks them.
COUNTERS = [f"counter {n}" for n in range(4)]
TTL = 0.05


def count(transaction):
    version = int(transaction.get(COUNTERS[0]) or 0) + 1
    for key in COUNTERS:
        transaction.put(key, str(version))
    return version


def call(db):
    """Returns the register, the kind of call, and the version that it has written or found; 0 if it is absent."""
    register = random.choice(["counters", "plain", "expiring"])
    consistency = random.choice(["linearizable", "lease", "lease"])
    if random.random() < 0.03:
        if register == "counters":
            return register, "write", db.transact(count)
        return register, "write", db.put(register, "value", ttl=TTL if register == "expiring" else None)
    if register != "counters":
        entry = db.get_entry(register, consistency=consistency)
        return register, "read", entry.revision if entry else 0
    if random.random() < 0.2:
        return register, "read", int(db.transact(lambda transaction: transaction.get(COUNTERS[1])) or 0)
    keys = random.sample(COUNTERS, random.choice([1, 1, 2, 4]))
    found = db.get_many(keys, consistency=consistency)
    versions = {int(found.get(key.encode()) or found.get(key) or 0) for key in keys}
    return register, "read" if len(versions) == 1 else "torn", min(versions)


def main():
    directory, settings, records = sys.argv[1:]
    warnings.simplefilter("ignore", DeprecationWarning)
    forks = []
    signal.signal(signal.SIGUSR1, lambda *_: forks.append(True))
    db = distkv.open(directory, shared=True, **json.loads(settings))
    file = None
    while True:
        if file is None or (forks and forks.pop() and os.fork() == 0):
            random.seed()
            file = os.open(f"{records}/{os.getpid()}", os.O_WRONLY | os.O_CREAT)
        began = time.monotonic()
        with suppress(distkv.UnavailableError, distkv.TimeoutError, distkv.ConflictError):
            result = call(db)
            os.write(file, json.dumps([began, time.monotonic(), *result]).encode() + b"\n")
        time.sleep(0.001)


if __name__ == "__main__":
    main()
