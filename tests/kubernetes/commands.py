"""Runs commands and waits for conditions, with deadlines."""

import subprocess
import time
from collections.abc import Callable

TIMEOUT = 300


class CommandError(Exception):
    pass


def run(*command: object, stdin: str = "") -> str:
    """Runs a command that must succeed, and returns its stdout."""
    words = [str(word) for word in command]
    result = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if result.returncode != 0:
        raise CommandError(f"`{' '.join(words)}` exited with {result.returncode}\n{result.stdout}{result.stderr}")
    return result.stdout


def log(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


def wait_until(condition: Callable[[], object], description: str) -> None:
    """Polls until the condition holds. A failed command or connection counts as not yet."""
    log(f"waiting for {description}")
    deadline = time.monotonic() + TIMEOUT
    while True:
        cause = None
        try:
            if condition():
                return
        except (CommandError, OSError) as error:
            cause = error
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT} s for {description}") from cause
        time.sleep(0.5)
