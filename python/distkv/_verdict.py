"""The result of a check of the cluster."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of `Client.health` or `Client.ok_to_stop`. It is true if the check passed."""

    problems: list[str]
    """Why it failed, one sentence each."""

    def __bool__(self) -> bool:
        return not self.problems
