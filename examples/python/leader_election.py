"""Leader election: of all running copies, one at a time does a periodic task.

    leader_election.py ENDPOINTS NAME

Other programs find the leader with `db.leader("scheduler")`, or follow it with `db.observe("scheduler")`.
"""

import sys

import distkv

TTL = 5.0  # seconds until a crashed leader is replaced
PERIOD = 1.0


def serve(db: distkv.Client, name: str) -> None:
    """Campaigns, works while elected, and campaigns again after losing the leadership."""
    while True:
        try:
            with db.campaign("scheduler", name, ttl=TTL) as leadership:
                print(f"{name} leads with token {leadership.token}", flush=True)
                while not leadership.wait_lost(timeout=PERIOD):
                    # The process may be paused right here for longer than the TTL. The fence then refuses the write.
                    db.put("scheduler/last-run", name, fence=leadership)
        except (distkv.ConflictError, distkv.UnavailableError, distkv.TimeoutError) as error:
            print(f"campaigning again: {error}", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with distkv.connect(sys.argv[1]) as client:
        serve(client, sys.argv[2])
