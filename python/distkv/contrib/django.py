"""A cache backend for Django, and a session engine on it.

CACHES = {"default": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": "/var/lib/site/cache"}}
SESSION_ENGINE = "distkv.contrib.django"
INSTALLED_APPS += ["distkv.contrib.django.MemberConfig"]  # if LOCATION has network settings
"""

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

from ._cache import CacheStore
from ._member import is_member
from ._namespace import Location

__all__ = ["Cache", "MemberConfig", "SessionStore"]


class MemberConfig(AppConfig):
    """Starts the cluster members in `CACHES` with Django, which otherwise creates a cache when a request uses it."""

    name = "distkv.contrib.django"
    label = "distkv"

    def ready(self) -> None:
        for alias in caches:
            if is_member(caches.settings[alias].get("LOCATION")):
                caches.create_connection(alias)


class Cache(BaseCache):
    """Stores pickled values under `django/KEY_PREFIX/`. `OPTIONS` are keywords of `distkv.connect`."""

    def __init__(self, location: Location, params: dict[str, Any]) -> None:
        super().__init__(params)
        options = params.get("OPTIONS", {})
        # Raised on first use: the report of an error in the constructor shows `params`, which may hold a token.
        self._problem = ""
        if not location:
            self._problem = "the distkv cache needs a LOCATION: a directory or distkv://HOST:PORT"
        elif {"MAX_ENTRIES", "CULL_FREQUENCY"} & options.keys():
            self._problem = "distkv evicts nothing: remove MAX_ENTRIES and CULL_FREQUENCY, and use TIMEOUT"
        self._unchecked_store = CacheStore(location, "django", str(self.key_prefix), options)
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

    def get_backend_timeout(self, timeout: float | None = DEFAULT_TIMEOUT) -> float | None:
        return self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        stored = self._store.get(self.make_and_validate_key(key, version))
        return default if stored is None else pickle.loads(stored)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        return self._store.has(self.make_and_validate_key(key, version))

    def set(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        name = self.make_and_validate_key(key, version)
        self._store.set(name, pickle.dumps(value), self.get_backend_timeout(timeout))

    def add(self, key: Any, value: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version)
        return self._store.add(name, pickle.dumps(value), self.get_backend_timeout(timeout))

    def touch(self, key: Any, timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return self._store.touch(self.make_and_validate_key(key, version), self.get_backend_timeout(timeout))

    def delete(self, key: Any, version: int | None = None) -> bool:
        return self._store.delete(self.make_and_validate_key(key, version))

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        total = self._store.increment(self.make_and_validate_key(key, version), delta, pickle.loads, pickle.dumps)
        if total is None:
            raise ValueError(f"cannot increment {key!r}: it is not in the cache")
        return total

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        # The inherited method is a get and a set, which loses concurrent increments and restarts the TTL.
        return await sync_to_async(self.incr)(key, delta, version)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {key: self.make_and_validate_key(key, version) for key in keys}
        found = zip(names, self._store.get_many(names.values()), strict=True)
        return {key: pickle.loads(stored) for key, stored in found if stored is not None}

    def set_many(
        self, data: dict[Any, Any], timeout: float | None = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        values = {self.make_and_validate_key(key, version): pickle.dumps(value) for key, value in data.items()}
        self._store.set_many(values, self.get_backend_timeout(timeout))
        return []

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        self._store.delete_many([self.make_and_validate_key(key, version) for key in keys])

    def clear(self) -> None:
        self._store.clear()


class SessionStore(cache_sessions.SessionStore):
    """Django's cache sessions, but a failed read raises. The base class would have the user's cookie deleted."""

    _cache: BaseCache

    def load(self) -> dict[str, Any]:
        data: dict[str, Any] | None = self._cache.get(self.cache_key)
        if data is None:
            self._session_key = None
        return data or {}

    async def aload(self) -> dict[str, Any]:
        return await sync_to_async(self.load)()
