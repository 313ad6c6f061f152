"""A job queue worker that is also a member of the cluster that stores the queue.

    worker.py DIRECTORY [MEMBER...]

The worker watches for jobs, locks one, and writes its result fenced by the lock. README.md describes the protocol. The
C++, Kotlin and Swift workers are the same program.
"""

import sys
import time

import distkv

NAME = "Python"
LOCK_TTL = 3.0  # seconds until the job of a crashed worker is free again


def main() -> None:
    directory, *members = sys.argv[1:]
    with distkv.Node(directory, join=members) as node, node.client() as db:
        print(f"ready node={node.id} listen={node.address} cluster={node.cluster}", flush=True)
        print(f"{NAME} did {work(db)} jobs", flush=True)
        # The other workers need this member until they finish. Enter, or the end of the input, stops it.
        sys.stdin.readline()


def work(db: distkv.Client) -> int:
    """Does jobs until the key `stop` exists. Returns how many this worker did."""
    mine = 0
    with db.watch(prefix="", initial=True) as events:
        for event in events:
            if event.key == b"stop":
                break
            # A job may be available when it changes, and when its lock is released or expires.
            job = event.key.removeprefix(b"_locks/")
            if job.startswith(b"job/") and attempt(db, job):
                mine += 1
    return mine


def attempt(db: distkv.Client, job: bytes) -> bool:
    """Does a job unless it is done or locked. Returns whether this worker completed it."""
    if not pending(db, job):
        return False
    lock = db.try_lock(job, ttl=LOCK_TTL)
    if lock is None:
        return False
    with lock:
        if not pending(db, job):  # another worker completed it just before
            return False
        try:
            db.put(job, f"taken by {NAME}", fence=lock)
            time.sleep(0.2)  # the job itself
            db.put(job, f"done by {NAME}", fence=lock)
        except distkv.ConflictError:
            return False  # the lock was lost
    return True


def pending(db: distkv.Client, job: bytes) -> bool:
    """Whether the job exists and is not done."""
    state = db.get(job)
    return state is not None and not state.startswith(b"done")


if __name__ == "__main__":
    main()
