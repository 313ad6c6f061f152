"""A broker and a result backend for Celery. Importing this module registers the scheme `distkv://` for both."""

from celery import signals
from celery.app.backends import BACKEND_ALIASES
from kombu.transport import TRANSPORT_ALIASES

from . import _secrets, _worker
from ._backend import Backend
from ._transport import Transport

__all__ = ["Backend", "Transport"]

TRANSPORT_ALIASES["distkv"] = f"{__name__}:Transport"
BACKEND_ALIASES["distkv"] = f"{__name__}:Backend"
_secrets.redact_reports()
signals.worker_init.connect(_worker.prepare)
