"""Detects the process from which uWSGI forks its workers, and settings that prevent a drain.

It forks without telling Python. If another thread holds or awaits the GIL at that moment, the worker hangs for good. So
distkv starts no Python thread there.
"""

import importlib
import logging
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


def warn_if_sigterm_reloads() -> None:
    """Before version 2.1 it does by default. The node then joins again, and holds data when SIGKILL arrives."""
    uwsgi = sys.modules.get("uwsgi")
    # An emperor gets the signal for its vassals, which cannot see its options.
    if uwsgi is None or getattr(uwsgi, "version_info", (2, 1)) >= (2, 1) or "UWSGI_EMPEROR_FD" in os.environ:
        return
    exits = any(_is_on(uwsgi.opt.get(name, False)) for name in ("die-on-term", "exit-on-reload"))
    if not exits and "unix_signal:15 " not in str(uwsgi.opt.get("hook-master-start")):
        logging.getLogger("distkv.usage").warning(
            "uWSGI reloads on SIGTERM instead of stopping, so a deploy can lose the data of this ephemeral node; "
            "set uWSGI's option `die-on-term`"
        )


def _is_on(value: object) -> bool:
    if isinstance(value, list):  # the option was repeated
        value = value[-1]
    return value.lower() not in (b"false", b"off", b"no", b"n", b"0") if isinstance(value, bytes) else bool(value)


def in_each_worker(action: Callable[[], object]) -> None:
    """Calls `action` after each of uWSGI's forks."""
    try:
        # Importing this later would replace the hook.
        importlib.import_module("uwsgidecorators").postfork(action)
    except Exception:  # it is not installed, or there is no master
        hooks = vars(sys.modules["uwsgi"])
        earlier = hooks.get("post_fork_hook", lambda: None)
        hooks["post_fork_hook"] = lambda: (earlier(), action())
