"""Rate limiter: each user gets a number of requests per window, counted across all processes.

    rate_limiter.py ENDPOINTS USER

The window is fixed, so up to twice the limit can pass around the end of one.
"""

import sys

import distkv


def allow(db: distkv.Client, user: str, limit: int = 100, window: float = 60.0) -> bool:
    """Counts a request. The first one starts the window, and later ones do not extend it."""
    return db.increment(f"requests/{user}", ttl=window) <= limit


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with distkv.connect(sys.argv[1]) as client:
        print("allowed" if allow(client, sys.argv[2]) else "rejected")
