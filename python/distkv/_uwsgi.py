"""Detects the process from which uWSGI forks its workers.

It forks without telling Python. If another thread holds or awaits the GIL at that moment, the worker hangs for good. So
distkv starts no Python thread there.
"""

import importlib
import os
import sys
from collections.abc import Callable


def forks_workers() -> bool:
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):
        return False
    # Mules and spoolers have no worker id either. Without a master, the first process has none until it has forked.
    return uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())


def is_master() -> bool:
    return forks_workers() and sys.modules["uwsgi"].masterpid() != 0


def in_each_worker(action: Callable[[], object]) -> None:
    """Calls `action` after each of uWSGI's forks."""
    try:
        # Importing this later would replace the hook.
        importlib.import_module("uwsgidecorators").postfork(action)
    except Exception:  # it is not installed, or there is no master
        hooks = vars(sys.modules["uwsgi"])
        earlier = hooks.get("post_fork_hook", lambda: None)
        hooks["post_fork_hook"] = lambda: (earlier(), action())
