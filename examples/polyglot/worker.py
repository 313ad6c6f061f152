"""A job queue worker that is also a member of the cluster that stores the queue.

    worker.py DIRECTORY SECRET_FILE [MEMBER...]

The worker claims a job, and commits its result together with the acknowledgement. README.md describes the protocol. The
C++, Kotlin and Swift workers are the same program.
"""

import sys
import time
from contextlib import suppress
from functools import partial

import distkv

NAME = "Python"
CLAIM_TTL = 3.0  # seconds until the job of a crashed worker is free again


def main() -> None:
    directory, secret_file, *members = sys.argv[1:]
    with distkv.Node(directory, join=members, secret_file=secret_file) as node, node.client() as db:
        print(f"ready node={node.id} listen={node.address} cluster={node.cluster}", flush=True)
        print(f"{NAME} did {work(db)} jobs", flush=True)
        # The other workers need this member until they finish. Enter, or the end of the input, stops it.
        sys.stdin.readline()


def work(db: distkv.Client) -> int:
    """Does jobs until it gets the job `stop`. Returns how many this worker did."""
    mine = 0
    while job := db.queue("jobs").claim(ttl=CLAIM_TTL):
        if job.value == b"stop":
            job.ack()
            break
        db.put(b"taken/" + job.value, NAME)
        time.sleep(0.2)  # the job itself
        with suppress(distkv.ConflictError):  # the claim was lost
            db.transact(partial(finish, job))
            mine += 1
    return mine


def finish(job: distkv.Job, tx: distkv.Transaction) -> None:
    tx.put(b"done/" + job.value, NAME)
    tx.ack(job)


if __name__ == "__main__":
    main()
