"""Makes a producer fail quickly once the store is known to be down, so that it does not occupy a site's workers."""

from collections.abc import Callable, Mapping
from typing import Any, ParamSpec, TypeVar, cast

from celery.app.defaults import DEFAULTS

from .._breaker import Breaker, Policy
from . import _worker
from ._store import Store

_P = ParamSpec("_P")
_T = TypeVar("_T")

# After a call has used up its timeout, sends wait this much longer. That covers a failover or a restart.
_POLICY = Policy(10.0, "the broker is unavailable, so sending tasks fails quickly", "the broker answers again")


class Guard:
    """Makes the calls of a connection."""

    def __init__(self, store: Store, connection: Any) -> None:
        self._store = store
        self._connection = connection
        self._breaker = Breaker(store, "the broker", _POLICY)

    def __call__(self, function: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
        is_starting = self._store.is_member and not self._store.is_connected()
        if is_starting or self._store.has_timeout or not _has_default_policy(self._connection.transport_options):
            return function(*args, **kwargs)
        return cast(_T, self._breaker.call(None, function, *args, **kwargs))


def _has_default_policy(options: Mapping[str, Any]) -> bool:
    """kombu copies the retry policy of each message into the options. A worker has a policy of its own."""
    if "max_retries" not in options:
        return not _worker.is_worker()
    return all(options.get(name) == value for name, value in DEFAULTS["task_publish_retry_policy"].items())
