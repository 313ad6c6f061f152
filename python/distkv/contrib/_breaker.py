"""The circuit breaker of a cache with `fail_open`, and of a Celery producer.

After a call has failed, a thread probes the store until it answers. Meanwhile calls return their fallback at once.
Such a thread also makes the first connection, which can take much longer than a call, and it deletes the copies
that any cache has failed to overwrite.
"""

import logging
import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple, ParamSpec, TypeVar

import distkv
from distkv import _threads, _uwsgi

from ._cache import CacheStore
from ._member import wait_while
from ._namespace import Namespace

_P = ParamSpec("_P")
_T = TypeVar("_T")

_OUTAGE = (distkv.UnavailableError, distkv.TimeoutError, distkv.OverloadedError, distkv.WrongClusterError)
# If the first probe succeeds this quickly, only one call has failed, for example on a busy key.
_GRACE_SECONDS = 0.25
_RETRY_SECONDS = 0.2
_CONNECT_SECONDS = 5.0
# How much longer than the slowest attempt the next may take. A greenlet stops running if its thread becomes idle.
_STALL_SECONDS = 2.0
_WARNING_SECONDS = 60.0
_OUTDATED_KEYS = 10_000

# Django creates a cache for each thread, and they share a probe.
_probes: "dict[Namespace, _Probe]" = {}
# A forked child has none of the threads.
os.register_at_fork(after_in_child=_probes.clear)
_has_uwsgi_hook = False
_reported_full: dict[Namespace, float] = {}
# The keys to delete as soon as the store answers.
_outdated: dict[Namespace, set[str]] = {}

_log = logging.getLogger("distkv.usage")


class Policy(NamedTuple):
    """How long calls wait for a probe, and what is logged when they start and stop skipping the store."""

    grace: float
    skipping: str
    recovered: str


_CACHE = Policy(
    _GRACE_SECONDS,
    "the cache is unavailable, so reads miss and writes are dropped",
    "the cache answers again; entries whose writes were dropped may be stale",
)


class Breaker:
    """Guards the calls to a store. Without one, it only makes them. If it has a `name`, an outage is a quick error."""

    def __init__(self, store: Namespace | None = None, name: str | None = None, policy: Policy = _CACHE) -> None:
        self._store = store
        self._name = name
        self._policy = policy

    def for_sessions(self) -> "Breaker":
        return Breaker(self._store, "the session store")

    def for_keys(self, keys: Iterable[object], session_prefix: str | tuple[str, ...]) -> "Breaker":
        return self.for_sessions() if self._store and any(str(key).startswith(session_prefix) for key in keys) else self

    def write(
        self, fallback: _T, discard: Iterable[str], function: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs
    ) -> _T:
        """As `call`, but a write that fails for lack of space is dropped too, and `discard` is deleted."""
        if not isinstance(store := self._store, CacheStore) or self._name:
            return self.call(fallback, function, *args, **kwargs)

        def write() -> _T:
            try:
                return function(*args, **kwargs)
            except (distkv.StorageFullError, distkv.TooLargeError) as error:
                if isinstance(error, distkv.TooLargeError) and error.reason != "SizeQuota":
                    raise
                _report_full(store, str(error))
            # Only a disk that has lost its reserve refuses deletes, which is like an outage.
            with suppress(distkv.StorageFullError):
                store.delete_many(discard)
            return fallback

        return self.call(fallback, write)

    def call(self, fallback: _T, function: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
        if (store := self._store) is None:
            return function(*args, **kwargs)
        if probe := _outage(store, self._policy):
            probe.report()
            if self._name:
                raise distkv.UnavailableError(f"{self._name} is unavailable: {probe.cause}")
            return fallback
        begun = time.monotonic()
        try:
            _delete_outdated(store)
            return function(*args, **kwargs)
        except _OUTAGE as error:
            probe = _Probe(store, self._policy, begun).start()
            # No thread may run there, so calls skip the store until the probe counts as stalled.
            if _uwsgi.forks_workers():
                _probes[store] = probe
                _clear_in_uwsgi_workers()
            # Only the text: error reports collect a traceback's variables, which may hold a token.
            probe.cause = str(error)
            if self._policy is _CACHE:
                probe.report()
            if self._name:
                raise
            return fallback
        except (Exception, KeyboardInterrupt, SystemExit):
            raise
        except BaseException:  # a deadline of gevent, which may always be shorter than the timeout
            if time.monotonic() - begun > _GRACE_SECONDS:
                _Probe(store, self._policy, begun).start()
            raise


class _Probe:
    """Calls wait for it until `opens_at`, and then skip the store until it ends, or until `stalls_at`."""

    def __init__(self, store: Namespace, policy: Policy, begun: float, least_grace: float = 0) -> None:
        self._store = store
        self._policy = policy
        self._longest = grace = max(policy.grace, least_grace)
        self.cause = "it did not answer in time"
        self.reported = False
        self.opens_at = time.monotonic() + grace
        self._failed(begun)

    def _failed(self, begun: float) -> None:
        now = time.monotonic()
        self._longest = max(self._longest, now - begun)
        self.stalls_at = now + self._longest + _STALL_SECONDS

    def start(self) -> "_Probe":
        """Starts the thread, unless the store has a probe. Returns the store's probe."""
        if _uwsgi.forks_workers():
            return self
        if (current := _probes.setdefault(self._store, self)) is self:
            try:
                _threads.start("distkv-probe", self._run)
            except RuntimeError:  # no thread can start during interpreter shutdown
                self.end()
        return current

    def is_running(self) -> bool:
        return _probes.get(self._store) is self

    def end(self) -> None:
        if self.is_running():
            _probes.pop(self._store, None)

    def report(self) -> None:
        if not self.reported:
            self.reported = True
            _log.warning("%s: %s", self._policy.skipping, self.cause)

    def _run(self) -> None:
        # Any other error is no outage, and the next call will raise it.
        with suppress(Exception):
            while self.is_running() and not self._answers():
                wait_while(self.is_running, _RETRY_SECONDS)
            if self.reported and self.is_running():
                _log.warning(self._policy.recovered)
        self.end()

    def _answers(self) -> bool:
        begun = time.monotonic()
        try:
            # A scan involves every partition.
            next(self._store.client.scan(prefix=self._store.prefix, keys_only=True, limit=1), None)
            _delete_outdated(self._store)
        except _OUTAGE as error:
            self.cause = str(error)
            self._failed(begun)
            return False
        return True


@contextmanager
def deleting_on_failure(store: CacheStore, key: str) -> Iterator[None]:
    """For the write of a copy, whose older value must not be read afterwards."""
    begun = time.monotonic()
    try:
        yield
    except (distkv.StorageFullError, distkv.TooLargeError, *_OUTAGE) as error:
        if len(keys := _outdated.setdefault(store, set())) < _OUTDATED_KEYS:
            keys.add(key)
        if isinstance(error, _OUTAGE):
            # Other processes read the key too, so its deletion does not wait for this one's next call.
            _Probe(store, _CACHE, begun).start()
        else:
            _delete_outdated(store)
        raise


def is_outdated(store: CacheStore, key: str) -> bool:
    """Whether a write of a copy has failed, and its older value is not deleted yet."""
    return key in _outdated.get(store, ())


def _delete_outdated(store: Namespace) -> None:
    if _outdated and (keys := _outdated.get(store)) and isinstance(store, CacheStore):
        with suppress(distkv.StorageFullError):
            store.delete_many(deleted := keys.copy())
            keys -= deleted


def _report_full(store: Namespace, cause: str) -> None:
    if (now := time.monotonic()) >= _reported_full.get(store, -_WARNING_SECONDS) + _WARNING_SECONDS:
        _reported_full[store] = now
        _log.warning("the cache is full, so new entries are dropped: %s", cause)


def _clear_in_uwsgi_workers() -> None:
    global _has_uwsgi_hook
    if not _has_uwsgi_hook:
        _has_uwsgi_hook = True
        _uwsgi.in_each_worker(_probes.clear)


def _outage(store: Namespace, policy: Policy) -> _Probe | None:
    """The probe because of which a call should skip the store."""
    now, probe = time.monotonic(), _probes.get(store)
    if probe is None or now >= probe.stalls_at:
        if stalled := probe:
            stalled.end()
        if store.is_connected():
            return None
        probe = _Probe(store, policy, now, _CONNECT_SECONDS)
        if stalled:
            probe.opens_at, probe.reported = now + _GRACE_SECONDS, stalled.reported
        probe = probe.start()
    wait_while(probe.is_running, probe.opens_at - now)
    return probe if probe.is_running() else None
