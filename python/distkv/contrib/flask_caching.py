"""A Flask-Caching backend. Set `CACHE_TYPE` to "distkv.contrib.flask_caching.Cache", and `CACHE_DISTKV_LOCATION`."""

from typing import Any, Self

from flask import Flask
from flask_caching.backends.base import BaseCache

from . import cachelib

__all__ = ["Cache"]


class Cache(cachelib.Cache, BaseCache):
    """The cachelib backend, configured by a Flask application. `CACHE_OPTIONS` are its keywords."""

    @classmethod
    def factory(cls, app: Flask, config: dict[str, Any], args: list[Any], kwargs: dict[str, Any]) -> Self:
        if not (location := config.get("CACHE_DISTKV_LOCATION")):
            raise ValueError("set CACHE_DISTKV_LOCATION to a directory or distkv://HOST:PORT")
        cache = cls(location, *args, **{"key_prefix": config.get("CACHE_KEY_PREFIX"), **kwargs})
        if session_prefix := app.config.get("SESSION_KEY_PREFIX"):
            cache._session_prefixes += (session_prefix,)
        return cache
