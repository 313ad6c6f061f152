"""Adapters for frameworks: `django`, `cachelib`, `flask_caching`, `limits`, `celery` and `langgraph`.

Each module imports its own framework, and uses only the public API of distkv.
"""
