"""Idempotent handler: a repeated request takes effect once, and gets the first reply again.

    idempotent_handler.py ENDPOINTS REQUEST_ID ACCOUNT AMOUNT

The effect and the reply commit together, so a crash leaves both or neither. This covers only effects in the store:
pass the request id on to any other system, and call it outside the transaction.
"""

import json
import sys

import distkv

RETENTION = 24 * 3600.0  # seconds; a later repeat counts as a new request


def deposit(db: distkv.Client, request_id: str, account: str, amount: int, retention: float = RETENTION) -> int:
    """Adds to an account and returns its balance. After a `distkv.Error`, it is safe to repeat the call."""
    key = f"replies/{request_id}"

    def handle(tx: distkv.Transaction) -> int:
        if (stored := tx.get(key)) is not None:
            request, reply = json.loads(stored)
            if request != [account, amount]:
                raise ValueError(f"the id {request_id} belongs to a different request")
            return int(reply)
        balance = tx.increment(f"accounts/{account}", amount)
        tx.put(key, json.dumps([[account, amount], balance]), ttl=retention)
        return balance

    return db.transact(handle)


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    with distkv.connect(sys.argv[1]) as client:
        print(deposit(client, sys.argv[2], sys.argv[3], int(sys.argv[4])))
