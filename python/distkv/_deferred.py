"""Detects a transaction function that returned before running its body."""

import inspect


def reject_deferred(result: object) -> None:
    """Raises TypeError for a result whose code would run only after the commit, when its writes are lost.

    Inspecting the result instead of the function also covers lambdas, decorators and callable objects.
    """
    if inspect.isgenerator(result) or inspect.isasyncgen(result) or isinstance(result, map | filter):
        raise TypeError(
            "the transaction function returned a generator or lazy iterator, which would run after the commit; "
            "nothing was committed: return a list instead"
        )
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()  # avoids a second report, the "never awaited" warning
        raise TypeError(
            "the transaction function returned a coroutine or other awaitable; nothing was committed: "
            "use distkv.aio for a coroutine function, and await every call inside it"
        )
