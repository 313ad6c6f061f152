"""The data of one tenant's help desk. docs/modelling.md explains it."""

import json
from collections import Counter
from typing import Literal

import distkv
from pydantic import BaseModel

ROOT = "helpdesk"
OUTBOX = "helpdesk-mail"

Status = Literal["open", "closed"]


class User(BaseModel):
    """Someone who opens tickets."""

    id: int
    email: str


class Ticket(BaseModel):
    """A request for help. Those of the first release have no priority until `migration.py` has run."""

    id: int
    author: int
    subject: str
    status: Status = "open"
    priority: int | None = None


class Report(BaseModel):
    """The open tickets at one instant."""

    open: int
    by_author: dict[int, int]


class EmailTakenError(Exception):
    """Another user of the tenant has the address."""


class MissingError(Exception):
    """The tenant has no such user or ticket."""


def prepare(db: distkv.Client) -> None:
    """Keeps each tenant's keys in one partition. Every start may repeat this."""
    db.colocate(distkv.key(ROOT), segments=1)


def priority_of(subject: str) -> int:
    """Lower numbers come first."""
    return 1 if "urgent" in subject.lower() else 2


class Desk:
    """The users and tickets of a tenant."""

    def __init__(self, db: distkv.Client, tenant: str) -> None:
        self.db = db
        self.tenant = tenant

    def key(self, *parts: str | int) -> str:
        """A key or a prefix of this tenant."""
        return distkv.key(ROOT, self.tenant, *parts)

    def register(self, email: str) -> User:
        """Creates a user, unless the address is taken."""
        user = User(id=self.db.increment(self.key("last_id")), email=email)
        claim = self.key("emails", email.casefold())

        def write(tx: distkv.Transaction) -> None:
            if claim in tx:
                raise EmailTakenError(email)
            tx.put(claim, str(user.id))
            tx.put(self.key("users", user.id), user.model_dump_json(), if_absent=True)

        self.db.transact(write)
        return user

    def open(self, author: int, subject: str) -> Ticket:
        """Creates a ticket, and a mail to its author."""
        number = self.db.increment(self.key("last_id"))
        ticket = Ticket(id=number, author=author, subject=subject, priority=priority_of(subject))

        def write(tx: distkv.Transaction) -> None:
            user = User.model_validate_json(self._read(tx, "users", author))
            # After a rollback, the counter may give an id twice.
            self._store(tx, ticket, if_absent=True)
            tx.add(self.key("open_count"), 1)
            tx.enqueue(OUTBOX, json.dumps({"to": user.email, "ticket": ticket.id}))

        self.db.transact(write)
        return ticket

    def close(self, number: int) -> Ticket:
        """Closes a ticket. Closing it again changes nothing."""

        def write(tx: distkv.Transaction) -> Ticket:
            ticket = Ticket.model_validate_json(self._read(tx, "tickets", number))
            if ticket.status == "open":
                tx.delete(self.key("by_status", "open", number))
                tx.add(self.key("open_count"), -1)
                ticket.status = "closed"
                self._store(tx, ticket)
            return ticket

        return self.db.transact(write)

    def page(self, status: Status, before: int | None, size: int) -> list[Ticket]:
        """The newest tickets with a status whose ids are below `before`."""
        prefix = self.key("by_status", status)
        cursor = None if before is None else self.key("by_status", status, before)

        def read(tx: distkv.Transaction) -> list[Ticket]:
            entries = tx.scan(prefix, after=cursor, reverse=True, limit=size, keys_only=True)
            rows = tx.get_many(self.key("tickets", distkv.key_parts(entry)[-1]) for entry in entries)
            return [Ticket.model_validate_json(row) for row in rows.values() if row is not None]

        return self.db.transact(read)

    def report(self) -> Report:
        """Reads all tickets, without holding up those who write."""
        with self.db.snapshot() as view:
            tickets = (Ticket.model_validate_json(row) for _, row in view.scan(self.key("tickets")))
            by_author = Counter(ticket.author for ticket in tickets if ticket.status == "open")
            return Report(open=int(view.get(self.key("open_count"), 0)), by_author=by_author)

    def _read(self, tx: distkv.Transaction, table: str, number: int) -> bytes:
        row = tx.get(self.key(table, number))
        if row is None:
            raise MissingError(table, number)
        return row

    def _store(self, tx: distkv.Transaction, ticket: Ticket, *, if_absent: bool = False) -> None:
        tx.put(self.key("tickets", ticket.id), ticket.model_dump_json(), if_absent=if_absent)
        tx.put(self.key("by_status", ticket.status, ticket.id), "")
