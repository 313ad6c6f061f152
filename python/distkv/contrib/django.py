"""A cache backend for Django, and a session engine on it.

CACHES = {"default": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": "/var/lib/site/cache"}}
SESSION_ENGINE = "distkv.contrib.django"
INSTALLED_APPS += ["distkv.contrib.django.MemberConfig"]  # if LOCATION has network settings
"""

import copy
import logging
import pickle
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from importlib import import_module
from typing import Any

from asgiref.sync import sync_to_async
from django.apps import AppConfig, apps
from django.conf import settings
from django.contrib.sessions.backends import cache as cache_sessions
from django.core.cache import caches
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.exceptions import AppRegistryNotReady, ImproperlyConfigured

from ._breaker import Breaker, deleting_on_failure, is_outdated
from ._cache import CacheStore, pickled_integer
from ._glob import Glob, quote
from ._lock import Lock
from ._member import is_member
from ._namespace import Location, namespace_prefix
from ._size import parse_size

__all__ = ["Cache", "MemberConfig", "SessionStore"]

# Of the keys of the session engines `cache` and `cached_db`.
_SESSION_PREFIX = "django.contrib.sessions."
_CACHED_DB_PREFIX = _SESSION_PREFIX + "cached_db"
# The longest TTL of a `cached_db` session. It ends an outdated copy whose process has died before it could delete it.
_COPY_SECONDS = 300


def _dumps(value: Any) -> bytes:
    return pickled_integer(value) or pickle.dumps(value)


def _made_prefix(cache: BaseCache, prefix: str) -> str | None:
    """How the keys with a prefix start once a cache has made them. None if its KEY_FUNCTION hides the prefix."""
    first, second = (str(cache.make_key(prefix + letter * 32)) for letter in "ab")
    before, found, _ = first.partition(prefix + "a" * 32)
    return before + prefix if prefix and found and second.startswith(before + prefix) else None


class MemberConfig(AppConfig):
    """Starts the cluster members in `CACHES` with Django, which otherwise creates a cache when a request uses it."""

    name = "distkv.contrib.django"
    label = "distkv"

    def ready(self) -> None:
        for alias in caches:
            if is_member(caches.settings[alias].get("LOCATION")):
                caches.create_connection(alias)


class Cache(BaseCache):
    """Stores pickled values under `django/KEY_PREFIX/`.

    `OPTIONS` are `max_size`, `fail_open` and keywords of `distkv.connect`.
    """

    # The key of the `cached_db` session that the last read has missed. The engine then copies it from the database.
    _missed_session: str | None = None

    def __init__(self, location: Location, params: dict[str, Any]) -> None:
        super().__init__(params)
        options = dict(params.get("OPTIONS", {}))
        fail_open = options.pop("fail_open", False)
        # Raised on first use: the report of an error in the constructor shows `params`, which may hold a token.
        self._problem, max_size = "", None
        try:
            max_size = parse_size(options.pop("max_size", None))
        except ValueError as error:
            self._problem = str(error)
        if not location:
            self._problem = "the distkv cache needs a LOCATION: a directory or distkv://HOST:PORT"
        elif {"MAX_ENTRIES", "CULL_FREQUENCY"} & options.keys():
            self._problem = "distkv evicts nothing by count: replace MAX_ENTRIES and CULL_FREQUENCY with max_size"
        elif not isinstance(fail_open, bool):
            self._problem = f"fail_open must be True or False, not `{type(fail_open).__name__}`"
        self._unchecked_store = CacheStore(location, "django", str(self.key_prefix), options)
        self._unchecked_store.limit(max_size, self._session_prefixes)
        self._breaker = Breaker(self._unchecked_store if fail_open else None)
        if self._unchecked_store.started_member and apps.ready and not apps.is_installed(MemberConfig.name):
            logging.getLogger("distkv.usage").warning(
                "the cluster member started only when its cache was first used, so idle instances are missing from "
                'the quorum; add "distkv.contrib.django.MemberConfig" to INSTALLED_APPS'
            )

    @property
    def _store(self) -> CacheStore:
        if self._problem:
            raise ImproperlyConfigured(self._problem)
        return self._unchecked_store

    def _guard(self, *keys: Any) -> Breaker:
        return self._breaker.for_keys(keys, _SESSION_PREFIX)

    def _read_guard(self, key: Any) -> Breaker:
        """The database has the sessions of `cached_db`, so their reads may fail open."""
        return self._breaker if str(key).startswith(_CACHED_DB_PREFIX) else self._guard(key)

    def _copying(self, key: Any, name: str) -> AbstractContextManager[None]:
        """`cached_db` only logs a failed write, and would then prefer the cache's older session to the database's."""
        return deleting_on_failure(self._store, name) if str(key).startswith(_CACHED_DB_PREFIX) else nullcontext()

    def _session_prefixes(self) -> set[str] | None:
        """Those of the sessions that may be among this cache's keys. None until Django can load its session engine."""
        found = {_made_prefix(self, _SESSION_PREFIX)}
        if settings.configured:
            try:
                prefix = getattr(import_module(settings.SESSION_ENGINE).SessionStore, "cache_key_prefix", None)
            except AppRegistryNotReady:
                return None
            cache = None if prefix is None else caches[settings.SESSION_CACHE_ALIAS]
            if isinstance(cache, Cache) and cache._unchecked_store.prefix == self._unchecked_store.prefix:
                if (made := _made_prefix(cache, str(prefix))) is None and prefix != _CACHED_DB_PREFIX:
                    raise ImproperlyConfigured(
                        "max_size, clear and delete_pattern could delete sessions, because their keys have no prefix "
                        "of their own; name a cache with another KEY_PREFIX and without max_size in SESSION_CACHE_ALIAS"
                    )
                found.add(made)
        return {prefix for prefix in found if prefix}

    def _session_test(self) -> Callable[[str], bool]:
        """Tells whether a key that this cache has made is the only copy of a session."""
        known = [_made_prefix(self, _SESSION_PREFIX), *(self._session_prefixes() or ())]
        prefixes = tuple(prefix for prefix in known if prefix)
        return lambda name: name.startswith(prefixes) and _CACHED_DB_PREFIX not in name

    def get_backend_timeout(self, timeout: float | None = DEFAULT_TIMEOUT) -> float | None:
        return self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self.make_and_validate_key(key, version)
        is_copy = str(key).startswith(_CACHED_DB_PREFIX)
        stored = None
        # A deletion may end between the read and a later check, so the check comes first.
        if not (is_copy and is_outdated(self._store, name)):
            stored = self._read_guard(key).call(None, self._store.get, name)
        if is_copy:
            self._missed_session = name if stored is None else None
        return default if stored is None else pickle.loads(stored)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        return self._read_guard(key).call(False, self._store.has, self.make_and_validate_key(key, version))

    def set(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        name = self.make_and_validate_key(key, version)
        guard = self._guard(key)
        if name == self._missed_session:
            guard, self._missed_session = self._breaker, None
        ttl = self.get_backend_timeout(timeout)
        if str(key).startswith(_CACHED_DB_PREFIX):
            ttl = _COPY_SECONDS if ttl is None else min(ttl, _COPY_SECONDS)
        with self._copying(key, name):
            guard.write(False, [name], self._store.set, name, _dumps(value), ttl)

    def add(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        return self._guard(key).write(
            False, [], self._store.add, name, _dumps(value), self.get_backend_timeout(timeout)
        )

    def touch(self, key: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        return self._guard(key).write(False, [name], self._store.touch, name, self.get_backend_timeout(timeout))

    def delete(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        with self._copying(key, name):
            return self._guard(key).call(False, self._store.delete, name)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version)
        total = self._guard(key).write(None, [name], self._store.increment, name, delta, pickle.loads, _dumps)
        if total is None:
            raise ValueError(f"cannot increment {key!r}: it is not in the cache")
        return total

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        # The inherited method is a get and a set, which loses concurrent increments and restarts the TTL.
        return await sync_to_async(self.incr)(key, delta, version)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {key: self.make_and_validate_key(key, version) for key in keys}
        values = self._guard(*names).call(None, self._store.get_many, names.values())
        found = () if values is None else zip(names, values, strict=True)
        return {key: pickle.loads(stored) for key, stored in found if stored is not None}

    def set_many(
        self, data: dict[Any, Any], timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        values = {self.make_and_validate_key(key, version): _dumps(value) for key, value in data.items()}
        done = self._guard(*data).write(False, values, self._store.set_many, values, self.get_backend_timeout(timeout))
        return [] if done else list(data)

    async def aset_many(
        self, data: dict[Any, Any], timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        # The inherited method reports no failed keys.
        return await sync_to_async(self.set_many)(data, timeout, version)

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        keys = list(keys)
        names = [self.make_and_validate_key(key, version) for key in keys]
        self._guard(*keys).call(False, self._store.delete_many, names)

    def clear(self) -> None:
        """Deletes all entries except for sessions."""
        self._store.clear_except(self._session_test())

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """The seconds until a key expires: 0 if it is absent, and None if it has no timeout."""
        return self._guard(key).call(0, self._store.ttl, self.make_and_validate_key(key, version))

    def keys(self, search: str, version: int | None = None) -> list[str]:
        """The keys that match a Redis pattern, such as "user:*"."""
        matching, start = self._store.matching(self._glob(search, self.key_prefix, version)), self.make_key("", version)
        found: list[str] = self._guard(search).call([], list, matching)
        return [name.removeprefix(start) for name in found]

    def delete_pattern(
        self, pattern: str, version: int | None = None, prefix: str | None = None, itersize: int | None = None
    ) -> int:
        """Deletes the matching keys, and returns their number. It leaves sessions unless it starts with their prefix.

        `prefix` replaces KEY_PREFIX. `itersize` is ignored.
        """
        target = copy.copy(self)
        target.key_prefix = str(self.key_prefix if prefix is None else prefix)
        target.version = self.version if version is None else version
        target._unchecked_store = store = copy.copy(self._store)
        store.prefix = namespace_prefix("django", target.key_prefix)
        glob, is_session = self._glob(pattern, target.key_prefix, version), target._session_test()
        names_sessions = is_session(glob.prefix)
        return self._guard(pattern).call(
            0, store.delete_matching, glob, lambda name: is_session(name) and not names_sessions
        )

    def _glob(self, pattern: str, prefix: str, version: int | None) -> Glob:
        version = self.version if version is None else version
        return Glob(self.key_func(pattern, quote(str(prefix)), quote(str(version))))

    def lock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        *,
        thread_local: bool = True,
    ) -> Lock:
        """A lock with the interface of redis-py's. It is never evicted, and does not fail open. `sleep` is ignored."""
        name = self.make_and_validate_key(key, version)
        return Lock(self._store, name, timeout, blocking, blocking_timeout, thread_local)


class SessionStore(cache_sessions.SessionStore):
    """Django's cache sessions, but a failed read raises. The base class would have the user's cookie deleted."""

    _cache: BaseCache

    def __init__(self, session_key: str | None = None) -> None:
        super().__init__(session_key)
        if isinstance(self._cache, Cache) and not self.cache_key_prefix.startswith(_SESSION_PREFIX):
            self._cache = copy.copy(self._cache)
            self._cache._breaker = self._cache._breaker.for_sessions()

    def load(self) -> dict[str, Any]:
        data: dict[str, Any] | None = self._cache.get(self.cache_key)
        if data is None:
            self._session_key = None
        return data or {}

    async def aload(self) -> dict[str, Any]:
        return await sync_to_async(self.load)()
