"""Recognizes an interrupted transaction function, which must not be retried."""

import sys


def interrupted(error: BaseException) -> bool:
    """Whether the error is Ctrl-C, an exit or a cancellation, or was raised by the function while handling one.

    An exception that the caller of `transact` was already handling does not count.
    """
    outer, seen = sys.exception(), set[int]()
    link: BaseException | None = error
    while link is not None and link is not outer and id(link) not in seen:
        if not isinstance(link, Exception):
            return True
        seen.add(id(link))
        link = link.__context__
    return False
