"""The result of a check of the cluster."""

from typing import NoReturn


class Problems(list[str]):
    """What `Client.health` or `Client.ok_to_stop` found, one sentence each. Test `ok`, not the list itself."""

    @property
    def ok(self) -> bool:
        """Whether the check passed: there are no problems."""
        return len(self) == 0

    def __bool__(self) -> NoReturn:
        # With a plain list, `if db.ok_to_stop(node)` would be true exactly when the node must not be stopped.
        raise TypeError("the truth of a check's result is ambiguous; use `.ok`, which is true if there are no problems")
