"""Single-instance job: a copy that starts while another one runs does nothing.

    single_instance_job.py ENDPOINTS < LINES

The job stores each line of its input. If it crashes or hangs, another copy can start after the TTL.
"""

import sys
from collections.abc import Iterable

import distkv

TTL = 5.0  # at least twice as long as one step


def run(db: distkv.Client, lines: Iterable[str], ttl: float = TTL) -> bool:
    """Runs the job, or returns False if it is already running. Raises `ConflictError` if it loses the lock."""
    lock = db.try_lock("import", ttl=ttl, manual_renewal=True)
    if lock is None:
        return False
    with lock:
        for number, line in enumerate(lines):
            db.put(f"imported/{number}", line, fence=lock)  # refused if a pause outlasted the TTL
            lock.renew()
    return True


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with distkv.connect(sys.argv[1]) as client:
        print("done" if run(client, sys.stdin) else "already running")
