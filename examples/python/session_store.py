"""Session store: a session ends at logout, or when it has not been loaded for a while.

session_store.py ENDPOINTS USER
"""

import json
import secrets
import sys

import distkv


class Sessions:
    """Sessions by token. No call brings back one that has ended."""

    def __init__(self, db: distkv.Client, idle: float = 1800.0) -> None:
        self._db = db
        self._idle = idle

    def login(self, user: str) -> str:
        """Starts a session and returns its token."""
        token = secrets.token_urlsafe()
        self._db.put(f"sessions/{token}", json.dumps({"user": user}), ttl=self._idle)
        return token

    def load(self, token: str) -> dict[str, str] | None:
        """Returns a session's fields and restarts its TTL, or returns None if it has ended."""
        self._db.set_ttl(f"sessions/{token}", self._idle)  # does nothing to an absent key
        value = self._db.get(f"sessions/{token}")
        return None if value is None else json.loads(value)

    def set(self, token: str, field: str, value: str) -> bool:
        """Changes one field, and returns whether the session still exists."""

        def change(old: bytes | None) -> str | None:
            return None if old is None else json.dumps(json.loads(old) | {field: value})

        # A `put` with `keep_ttl` would create an ended session again, as a permanent key.
        return self._db.update(f"sessions/{token}", change) is not None

    def logout(self, token: str) -> None:
        self._db.delete(f"sessions/{token}")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with distkv.connect(sys.argv[1]) as client:
        sessions = Sessions(client)
        print(sessions.load(sessions.login(sys.argv[2])))
