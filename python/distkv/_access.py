"""Users, roles and grants, as `Client.access_list` returns them."""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A permission on a key prefix."""

    prefix: bytes
    """Empty for all keys."""
    permission: Literal["read", "write", "readwrite"]
    """`read`, `write` or `readwrite`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleInfo:
    """A role and what it allows."""

    name: str
    grants: tuple[Grant, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class UserInfo:
    """A user."""

    name: str
    roles: tuple[str, ...]
    """The names of its roles."""
    tokens: tuple[str, ...]
    """The ids of its tokens, for `Client.revoke_token`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessList:
    """All users and roles, including the built-in ones."""

    users: tuple[UserInfo, ...]
    roles: tuple[RoleInfo, ...]
