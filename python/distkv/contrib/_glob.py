"""Redis's patterns for keys: `*`, `?`, `[a-z]`, `[^a-z]`, and a backslash before a literal character."""

import re
from itertools import takewhile

_TOKEN = re.compile(r"\\.|\[(?:\\.|[^\]\\])*\]|.", re.DOTALL)
_RANGE = re.compile(r"(\\.|.)(?:-(\\.|.))?", re.DOTALL)


def quote(text: str) -> str:
    """The pattern that matches only this text."""
    return re.sub(r"[*?[\\]", r"\\\g<0>", text)


class Glob:
    """A compiled pattern. Every match starts with `prefix`."""

    def __init__(self, pattern: str) -> None:
        tokens = _TOKEN.findall(pattern)
        self.prefix = "".join(token[-1] for token in takewhile(_is_literal, tokens))
        self.is_literal = all(map(_is_literal, tokens))
        parts = [""]
        for token in tokens:
            if token == "*":
                parts.append("")
            else:
                parts[-1] += _expression(token)
        # Atomic groups keep many stars from taking exponential time.
        rest = [f"(?>.*?{part})" for part in parts[1:-1]] + [f".*{part}" for part in parts[1:][-1:]]
        self._expression = re.compile(parts[0] + "".join(rest), re.DOTALL)

    def matches(self, text: str) -> bool:
        return self._expression.fullmatch(text) is not None


def _is_literal(token: str) -> bool:
    return token not in ("*", "?") and not (token.startswith("[") and len(token) > 1)


def _expression(token: str) -> str:
    if _is_literal(token):
        return re.escape(token[-1])
    if token == "?":
        return "."
    members = token[1:-1].removeprefix("^")
    ranges = (sorted((first[-1], (last or first)[-1])) for first, last in _RANGE.findall(members))
    any_of = "|".join(f"[{re.escape(low)}-{re.escape(high)}]" for low, high in ranges) or "(?!)"
    return f"(?!{any_of})." if token[1] == "^" else f"(?={any_of})."
