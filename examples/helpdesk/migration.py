"""Gives the tickets of the first release a priority, while the service runs. It can be interrupted and repeated."""

import os
from functools import partial

import distkv
from desk import ROOT, Ticket, priority_of


def add_priority(key: bytes, tx: distkv.Transaction) -> None:
    """Reads the ticket again, because it may have changed since the scan."""
    if (row := tx.get(key)) is not None:
        ticket = Ticket.model_validate_json(row)
        if ticket.priority is None:
            ticket.priority = priority_of(ticket.subject)
            tx.put(key, ticket.model_dump_json())


def migrate(db: distkv.Client) -> int:
    """Returns the number of tickets that had no priority."""
    count = 0
    for key, row in db.scan(distkv.key(ROOT)):
        _root, _tenant, table, *_ = distkv.key_parts(key)
        if table == "tickets" and Ticket.model_validate_json(row).priority is None:
            db.transact(partial(add_priority, key))
            count += 1
    return count


if __name__ == "__main__":
    with distkv.connect(os.environ.get("STORE_URL", "./data")) as store:
        print(f"migrated {migrate(store)} tickets")
