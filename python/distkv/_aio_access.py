"""The methods of `distkv.aio.Client` that administer users, roles and tokens."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, cast

from ._access import AccessList
from ._types import Duration

if TYPE_CHECKING:
    from typing_extensions import Buffer


class AccessMethods:
    """A base class of `distkv.aio.Client`."""

    _client: Any

    async def add_user(self, user: str, *, timeout: Duration | None = None) -> None:
        """Creates a user without roles. Adding an existing user is not an error."""
        await self._client.add_user(user, timeout=timeout)

    async def remove_user(self, user: str, *, timeout: Duration | None = None) -> None:
        """Removes a user and its tokens. NotFoundError if there is no such user."""
        await self._client.remove_user(user, timeout=timeout)

    async def add_role(self, role: str, *, timeout: Duration | None = None) -> None:
        """Creates a role without grants. Adding an existing role is not an error."""
        await self._client.add_role(role, timeout=timeout)

    async def remove_role(self, role: str, *, timeout: Duration | None = None) -> None:
        """Removes a role, also from its users. NotFoundError if there is no such role."""
        await self._client.remove_role(role, timeout=timeout)

    async def grant_role(self, user: str, role: str, *, timeout: Duration | None = None) -> None:
        """Gives a role to a user. The built-in role `admin` allows everything."""
        await self._client.grant_role(user, role, timeout=timeout)

    async def revoke_role(self, user: str, role: str, *, timeout: Duration | None = None) -> None:
        """Takes a role from a user."""
        await self._client.revoke_role(user, role, timeout=timeout)

    async def grant_prefix(
        self,
        role: str,
        prefix: Buffer | str,
        permission: Literal["read", "write", "readwrite"],
        *,
        timeout: Duration | None = None,
    ) -> None:
        """Sets a role's permission on a key prefix: `read`, `write` or `readwrite`. An empty prefix covers all keys."""
        await self._client.grant_prefix(role, prefix, permission, timeout=timeout)

    async def revoke_prefix(self, role: str, prefix: Buffer | str, *, timeout: Duration | None = None) -> None:
        """Removes a role's grant on exactly this prefix."""
        await self._client.revoke_prefix(role, prefix, timeout=timeout)

    async def create_token(self, user: str, *, timeout: Duration | None = None) -> str:
        """Returns a new token for a user. Only its hash is stored, so it cannot be shown again."""
        return cast(str, await self._client.create_token(user, timeout=timeout))

    async def revoke_token(self, id: str, *, timeout: Duration | None = None) -> None:
        """Revokes a token, given its id from `access_list` or the token itself."""
        await self._client.revoke_token(id, timeout=timeout)

    async def access_list(self, *, timeout: Duration | None = None) -> AccessList:
        """Returns all users and roles."""
        return cast(AccessList, await self._client.access_list(timeout=timeout))
