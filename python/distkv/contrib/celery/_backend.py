"""Celery's result backend."""

import math
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from typing import Any, TypeVar, cast

from celery import current_task, exceptions, states
from celery.backends.base import KeyValueStoreBackend
from celery.canvas import maybe_signature
from celery.result import GroupResult, result_from_tuple
from celery.utils.functional import _regen
from kombu.exceptions import EncodeError, OperationalError
from kombu.utils.functional import retry_over_time

import distkv

from . import _worker
from ._chords import Chord
from ._store import RETRY_SECONDS, TRANSIENT, Store, log, shown

_T = TypeVar("_T")

_KEYS_PER_READ = 500
_FIRST_POLL_SECONDS = 0.005
# A chord may take longer than results are kept. Its keys are deleted when it ends.
_CHORD_SECONDS = 30 * 86400.0


def _deadline(timeout: float | None) -> float:
    return math.inf if timeout is None else time.monotonic() + timeout


def _left(deadline: float) -> float:
    if (left := deadline - time.monotonic()) <= 0:
        raise exceptions.TimeoutError("the result was not ready in time")
    return left


class Backend(KeyValueStoreBackend):  # type: ignore[misc]  # Celery has no types
    """The result backend for `distkv://` URLs. Results expire by TTL."""

    supports_autoexpire = supports_native_join = supports_result_compression = True
    task_keyprefix = "task/"
    group_keyprefix = "group/"

    def __init__(self, app: Any, url: str | None = None, **keywords: Any) -> None:
        super().__init__(app, url=url, **keywords)
        if not url:
            raise exceptions.ImproperlyConfigured("set result_backend to a URL, such as distkv:///var/lib/app")
        options = app.conf.result_backend_transport_options or {}
        self._store = Store(url, options)
        self._retry_policy = self.retry_policy | options.get("retry_policy", {})
        self._gave_up = False
        self._ttl = float(self.expires or 0) or None

    def __reduce__(self, args: tuple[Any, ...] = (), kwargs: dict[str, Any] | None = None) -> Any:
        return super().__reduce__(args, {**(kwargs or {}), "url": self.url, "expires": self.expires})

    def _add_global_keyprefix(self) -> None:
        """The store's prefix has it."""

    def as_uri(self, include_password: bool = False) -> str:
        return shown(self.url, include_password)

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        return isinstance(exc, TRANSIENT)

    def _retried(self, call: Callable[..., _T], *arguments: Any) -> _T:
        """For the steps after a task has run, whose failure would lose its outcome."""
        errors = (*TRANSIENT, distkv.ConflictError, OperationalError)

        def pause(error: Exception, intervals: Iterator[float], _: int) -> float:
            # After a result that could not be stored, Celery stores that failure.
            if gave_up or _worker.is_stopping():
                raise error
            return next(intervals)

        gave_up, self._gave_up = self._gave_up, False
        try:
            return cast(_T, retry_over_time(call, errors, arguments, errback=pause, **self._retry_policy))  # type: ignore[no-untyped-call]
        except errors:
            self._gave_up = not gave_up
            raise

    def get(self, key: bytes) -> bytes | None:
        return self._store.client.get(self._store.prefix + key)

    def mget(self, keys: list[bytes]) -> list[bytes | None]:
        if len(keys) <= 1:
            return [self.get(key) for key in keys]
        if len(keys) <= _KEYS_PER_READ:
            with suppress(distkv.TooLargeError):
                found = self._store.client.get_many([self._store.prefix + key for key in keys], by_partition=True)
                return [found[self._store.prefix + key] for key in keys]
        return self.mget(keys[: len(keys) // 2]) + self.mget(keys[len(keys) // 2 :])

    def set(self, key: bytes, value: bytes | str) -> None:
        self._store.client.put(self._store.prefix + key, value, ttl=self._ttl)

    def delete(self, key: bytes) -> None:
        self._store.client.delete(self._store.prefix + key)

    def _store_result(
        self, task_id: str, result: Any, state: str, traceback: str | None = None, request: Any = None, **_: Any
    ) -> Any:
        meta = self._get_result_meta(result=result, state=state, traceback=traceback, request=request)
        key, value = self._store.prefix + self.get_key_for_task(task_id), self.encode(meta | {"task_id": task_id})
        try:
            self._retried(self._put_unless_succeeded, key, value)
        except distkv.TooLargeError as error:
            # With this type, Celery fails the task.
            raise EncodeError(f"cannot store the result: {error}") from error
        return result

    def _put_unless_succeeded(self, key: bytes, value: bytes | str) -> None:
        """A second run of a redelivered task must not replace the first one's success."""
        client = self._store.client
        try:
            client.put(key, value, if_absent=True, ttl=self._ttl)
        except distkv.ConflictError:
            client.update(
                key, lambda old: None if old and self.decode(old)["status"] == states.SUCCESS else value, ttl=self._ttl
            )

    def wait_for_pending(self, result: Any, callback: Any = None, propagate: bool = True, **options: Any) -> Any:
        result._maybe_set_cache(self.wait_for(result.id, **options))
        return result.maybe_throw(propagate=propagate, callback=callback)

    def wait_for(
        self,
        task_id: str,
        timeout: float | None = None,
        interval: float | None = 0.5,
        no_ack: bool = True,
        on_interval: Callable[[], None] | None = None,
        on_message: Callable[[Any], None] | None = None,
    ) -> Any:
        self._ensure_not_eager()
        key = self._store.prefix + self.get_key_for_task(task_id)
        with closing(self._values(key, _deadline(timeout), interval or 0.5)) as values:
            while True:
                meta = self.decode_result(value) if (value := next(values)) else None
                if meta and on_message:
                    on_message(meta)
                # This raises the error of an earlier task, which programs expect in place of a ChordError.
                if on_interval and (not meta or meta["status"] != states.SUCCESS):
                    with suppress(*TRANSIENT):
                        on_interval()
                if meta and meta["status"] in states.READY_STATES:
                    return meta

    def _values(self, key: bytes, deadline: float, interval: float) -> Generator[bytes | None, None, None]:
        """Yields each new value of a key, and None after an interval without one. It continues after an outage."""
        last = None
        while True:
            try:
                if (value := self._store.client.get(key)) != last:
                    yield (last := value)
                _left(deadline)
                with self._store.client.watch(key, initial=True) as watch:
                    while True:
                        event = watch.next(min(interval, _left(deadline)))
                        yield (last := event.value) if event and event.value != last else None
            except (*TRANSIENT, distkv.NotFoundError):
                time.sleep(min(RETRY_SECONDS, _left(deadline)))
            yield None

    def get_many(
        self,
        task_ids: Iterable[str],
        timeout: float | None = None,
        interval: float | None = 0.5,
        max_iterations: int | None = None,
        **options: Any,
    ) -> Iterator[tuple[str, Any]]:
        """Polls, at first more often than `interval`. It continues after an outage."""
        pending, deadline, pause, polls = {*task_ids}, _deadline(timeout), _FIRST_POLL_SECONDS, 0
        while True:
            try:
                # This removes the ids that it yields.
                yield from super().get_many(pending, interval=0, max_iterations=1, **options)
            except TRANSIENT:
                if max_iterations:
                    raise
            if not pending or (polls := polls + 1) == max_iterations:
                return
            time.sleep(min(pause, _left(deadline)))
            pause = min(pause * 1.5, interval or 0.5)

    def _chord(self, group_id: str) -> Chord:
        ttl = float(getattr(self, "chord_expires", self.expires) or 0)  # Celery 5.7 has added it
        return Chord(self._store, group_id, max(ttl, _CHORD_SECONDS) if ttl else None)

    def apply_chord(self, header_result_args: Any, body: Any, **_: Any) -> None:
        group_id, results = header_result_args[:2]
        # Reading a generator's results here would delay its first task until the last is generated.
        if not isinstance(results, _regen) and any(isinstance(result, GroupResult) for result in results):
            self._chord(group_id).set_header(self.encode(self.app.GroupResult(*header_result_args).as_tuple()))

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        if current_task:
            self._retried(self._chord(group_id).set_size, chord_size)
        else:  # a producer must not wait for minutes
            self._chord(group_id).set_size(chord_size)

    def add_to_chord(self, group_id: str, result: Any) -> None:
        self._chord(group_id).grow()

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: Any) -> None:
        if not request.group or not request.id:
            return
        chord = self._chord(request.group)
        part = self.encode([request.group_index, request.id, state, self.encode_result(result, state)])
        if (parts := self._retried(chord.report, request.id, part, state == states.SUCCESS)) is None:
            return
        body = maybe_signature(request.chord, app=self.app)
        try:
            self._retried(body.delay, self._chord_results(parts, self._retried(chord.header)))
        except Exception as error:
            log.exception("chord %r failed", request.group)
            if not isinstance(failure := error, exceptions.ChordError):
                failure = exceptions.ChordError(f"cannot start the body: {error!r}")
                failure.__cause__ = error
            self.chord_error_from_stack(body, failure)
        self._retried(chord.delete)

    def _chord_results(self, parts: list[bytes], header: bytes | None) -> Any:
        """The body's argument. Tasks from `add_to_chord` have no index, and come last."""
        outcomes = sorted(map(self.decode, parts), key=lambda part: math.inf if part[0] is None else part[0])
        for _, task_id, state, value in outcomes:
            if state in states.PROPAGATE_STATES:
                cause = self.exception_to_python(value)
                # Programs parse this text, which Celery's backends share.
                raise exceptions.ChordError(f"Dependency {task_id} raised {cause!r}") from cause
        if header is None:
            return [value for *_, value in outcomes]
        values = {task_id: value for _, task_id, _, value in outcomes}

        def value_of(result: Any) -> Any:
            if isinstance(result, GroupResult):
                return [value_of(member) for member in result.results]
            if result.id in values:
                return values[result.id]
            return result.get(self.app.conf.result_chord_join_timeout, disable_sync_subtasks=False)

        return value_of(result_from_tuple(self.decode(header), self.app))
