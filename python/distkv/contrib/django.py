"""A cache backend for Django, and a session engine on it.

CACHES = {"default": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": "/var/lib/site/cache"}}
SESSION_ENGINE = "distkv.contrib.django"
INSTALLED_APPS += ["distkv.contrib.django.MemberConfig"]  # if LOCATION has network settings
"""

import copy
import logging
import pickle
from collections.abc import Iterable
from typing import Any

from asgiref.sync import sync_to_async
from django.apps import AppConfig, apps
from django.contrib.sessions.backends import cache as cache_sessions
from django.core.cache import caches
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.exceptions import ImproperlyConfigured

from ._breaker import Breaker
from ._cache import CacheStore
from ._member import is_member
from ._namespace import Location

__all__ = ["Cache", "MemberConfig", "SessionStore"]

# Of the keys of the session engines `cache` and `cached_db`.
_SESSION_PREFIX = "django.contrib.sessions."


class MemberConfig(AppConfig):
    """Starts the cluster members in `CACHES` with Django, which otherwise creates a cache when a request uses it."""

    name = "distkv.contrib.django"
    label = "distkv"

    def ready(self) -> None:
        for alias in caches:
            if is_member(caches.settings[alias].get("LOCATION")):
                caches.create_connection(alias)


class Cache(BaseCache):
    """Stores pickled values under `django/KEY_PREFIX/`. `OPTIONS` are `fail_open` and keywords of `distkv.connect`."""

    def __init__(self, location: Location, params: dict[str, Any]) -> None:
        super().__init__(params)
        options = dict(params.get("OPTIONS", {}))
        fail_open = options.pop("fail_open", False)
        # Raised on first use: the report of an error in the constructor shows `params`, which may hold a token.
        self._problem = ""
        if not location:
            self._problem = "the distkv cache needs a LOCATION: a directory or distkv://HOST:PORT"
        elif {"MAX_ENTRIES", "CULL_FREQUENCY"} & options.keys():
            self._problem = "distkv evicts nothing: remove MAX_ENTRIES and CULL_FREQUENCY, and use TIMEOUT"
        elif not isinstance(fail_open, bool):
            self._problem = f"fail_open must be True or False, not `{type(fail_open).__name__}`"
        self._unchecked_store = CacheStore(location, "django", str(self.key_prefix), options)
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

    def get_backend_timeout(self, timeout: float | None = DEFAULT_TIMEOUT) -> float | None:
        return self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        stored = self._guard(key).call(None, self._store.get, self.make_and_validate_key(key, version))
        return default if stored is None else pickle.loads(stored)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        return self._guard(key).call(False, self._store.has, self.make_and_validate_key(key, version))

    def set(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        name = self.make_and_validate_key(key, version)
        self._guard(key).call(False, self._store.set, name, pickle.dumps(value), self.get_backend_timeout(timeout))

    def add(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        return self._guard(key).call(
            False, self._store.add, name, pickle.dumps(value), self.get_backend_timeout(timeout)
        )

    def touch(self, key: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        return self._guard(key).call(False, self._store.touch, name, self.get_backend_timeout(timeout))

    def delete(self, key: Any, version: int | None = None) -> bool:
        return self._guard(key).call(False, self._store.delete, self.make_and_validate_key(key, version))

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version)
        total = self._guard(key).call(None, self._store.increment, name, delta, pickle.loads, pickle.dumps)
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
        values = {self.make_and_validate_key(key, version): pickle.dumps(value) for key, value in data.items()}
        done = self._guard(*data).call(False, self._store.set_many, values, self.get_backend_timeout(timeout))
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
        self._store.clear()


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
