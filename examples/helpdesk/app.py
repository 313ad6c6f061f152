"""The help desk's HTTP routes. Each worker also sends mail from the outbox."""

import json
import logging
import os
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import distkv
from desk import OUTBOX, Desk, EmailTakenError, MissingError, Report, Status, Ticket, User, prepare
from fastapi import Body, Depends, FastAPI, HTTPException, Query, Request

log = logging.getLogger("uvicorn.error")


def send_mail(job: distkv.Job) -> None:
    """Stands in for a mail server. A job may be delivered twice, so its id would be the message id."""
    mail = json.loads(job.value)
    log.info("mail %s to %r about ticket %d", job.id, mail["to"], mail["ticket"])


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Keeps the store open while the worker runs."""
    with distkv.connect(os.environ.get("STORE_URL", "./data")) as db:
        prepare(db)
        app.state.db = db
        stop = threading.Event()
        sender = threading.Thread(target=lambda: db.queue(OUTBOX).work(send_mail, stop=stop))
        sender.start()
        try:
            yield
        finally:
            stop.set()
            sender.join()


def desk_of(request: Request, tenant: Annotated[str, Query(max_length=100)]) -> Desk:
    """A real service would take the tenant from the caller's credentials."""
    return Desk(request.app.state.db, tenant)


TenantDesk = Annotated[Desk, Depends(desk_of)]
Text = Annotated[str, Body(embed=True, max_length=200)]

app = FastAPI(lifespan=lifespan)


@app.post("/users")
def register(desk: TenantDesk, email: Text) -> User:
    """Creates a user."""
    try:
        return desk.register(email)
    except EmailTakenError as error:
        raise HTTPException(409, "the address is taken") from error


@app.post("/users/{author}/tickets")
def open_ticket(desk: TenantDesk, author: int, subject: Text) -> Ticket:
    """Opens a ticket."""
    try:
        return desk.open(author, subject)
    except MissingError as error:
        raise HTTPException(404, "no such user") from error


@app.post("/tickets/{number}/close")
def close_ticket(desk: TenantDesk, number: int) -> Ticket:
    """Closes a ticket."""
    try:
        return desk.close(number)
    except MissingError as error:
        raise HTTPException(404, "no such ticket") from error


@app.get("/tickets")
def list_tickets(
    desk: TenantDesk,
    status: Status = "open",
    before: int | None = None,
    size: Annotated[int, Query(ge=1, le=100)] = 20,
) -> list[Ticket]:
    """A page of tickets, newest first. For the next page, pass the last id as `before`."""
    return desk.page(status, before, size)


@app.get("/report")
def report(desk: TenantDesk) -> Report:
    """Counts the open tickets."""
    return desk.report()
