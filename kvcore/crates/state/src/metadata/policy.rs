//! The replicated access policy: users, roles and token hashes. Deterministic: no I/O, clock or randomness.
//!
//! Invariants: `root` and the role `admin` always exist, every token and role of a user exists, and the encoded policy
//! stays within `MAX_BYTES`.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_types::access::{
    ADMIN_ROLE, AccessChange, BACKUP_ROLE, NODE_USER, Permission, Principal, ROOT_USER, TokenHash,
    check_name,
};
use kvcore_types::{Error, Kind, Result, limits};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::access_list::{AccessList, Grant, RoleInfo, UserInfo};

/// Every change of the policy rewrites all of it.
const MAX_BYTES: usize = 512 * 1024;

/// The users, roles and tokens of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, BTreeMap<Vec<u8>, Permission>>,
    tokens: BTreeMap<TokenHash, Token>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct User {
    roles: BTreeSet<String>,
    /// Never leaves the nodes. `root` has none.
    session_key: Option<[u8; 16]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Token {
    id: String,
    user: String,
}

impl Default for Policy {
    fn default() -> Policy {
        let root = User { roles: [ADMIN_ROLE.into()].into(), session_key: None };
        Policy {
            users: [(ROOT_USER.into(), root)].into(),
            roles: [(ADMIN_ROLE.into(), [(Vec::new(), Permission::ReadWrite)].into())].into(),
            tokens: BTreeMap::new(),
        }
    }
}

/// One user's view of the policy.
pub struct Rights<'a> {
    /// The user's name.
    pub name: &'a str,
    user: &'a User,
    policy: &'a Policy,
}

impl Rights<'_> {
    /// Whether the user is an administrator.
    pub fn is_admin(&self) -> bool {
        self.user.roles.contains(ADMIN_ROLE)
    }

    /// Whether the user may take backups.
    pub fn may_back_up(&self) -> bool {
        self.is_admin() || self.user.roles.contains(BACKUP_ROLE)
    }

    /// The prefixes on which the user has a permission.
    pub fn prefixes(&self, wanted: Permission) -> impl Iterator<Item = &[u8]> {
        let grants =
            self.user.roles.iter().filter_map(|role| self.policy.roles.get(role)).flatten();
        grants
            .filter(move |(_, held)| [wanted, Permission::ReadWrite].contains(held))
            .map(|(prefix, _)| prefix.as_slice())
    }

    /// Maps a retry session that the user chose to the one that partitions store. The key is secret, so no user can
    /// collide with another's session on purpose.
    pub fn session(&self, chosen: u64) -> u64 {
        let Some(key) = self.user.session_key.filter(|_| chosen != 0) else { return chosen };
        let mut hash = Context::new(&SHA256);
        hash.update(&key);
        hash.update(&chosen.to_le_bytes());
        hash.finish().as_ref().first_chunk().map_or(1, |head| u64::from_le_bytes(*head).max(1))
    }
}

impl Policy {
    /// The rights of a user's certificate or token.
    ///
    /// # Errors
    /// `PermissionDenied` for the certificate of an unknown user; otherwise `Unauthenticated`.
    pub fn rights<'a>(&'a self, principal: &'a Principal) -> Result<Rights<'a>> {
        let name: &str = match principal {
            Principal::User(name) => name,
            Principal::Token(hash) => match self.tokens.get(hash) {
                Some(token) => &token.user,
                None => {
                    return Err(Error::new(
                        Kind::Unauthenticated,
                        "the token is unknown or revoked; ask an administrator for a new one",
                    ));
                }
            },
            _ => {
                return Err(Error::new(
                    Kind::Unauthenticated,
                    "no credentials; present a client certificate or a token",
                ));
            }
        };
        let user = self.users.get(name).ok_or_else(|| {
            Error::new(Kind::PermissionDenied, "the certificate's user does not exist; an administrator can create it with `distkv user add`").with("user", name)
        })?;
        Ok(Rights { name, user, policy: self })
    }

    /// Whether a user exists.
    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    /// The users and roles, without secrets.
    pub fn list(&self) -> AccessList {
        let mut tokens = BTreeMap::<&str, Vec<String>>::new();
        for token in self.tokens.values() {
            tokens.entry(&token.user).or_default().push(token.id.clone());
        }
        let users = self.users.iter().map(|(name, user)| UserInfo {
            name: name.clone(),
            roles: user.roles.iter().cloned().collect(),
            tokens: tokens.remove(name.as_str()).unwrap_or_default(),
        });
        let roles = self.roles.iter().map(|(name, grants)| RoleInfo {
            name: name.clone(),
            grants: grants
                .iter()
                .map(|(prefix, &permission)| Grant { prefix: prefix.clone(), permission })
                .collect(),
        });
        AccessList { users: users.collect(), roles: roles.collect() }
    }

    /// The changes that turn the default policy into this one.
    pub fn changes(&self) -> Vec<AccessChange> {
        let mut changes = Vec::new();
        for (role, grants) in self.roles.iter().filter(|(role, _)| *role != ADMIN_ROLE) {
            changes.push(AccessChange::AddRole { role: role.clone() });
            for (prefix, &permission) in grants {
                changes.push(AccessChange::GrantPrefix {
                    role: role.clone(),
                    prefix: prefix.clone(),
                    permission,
                });
            }
        }
        for (user, User { roles, .. }) in self.users.iter().filter(|(user, _)| *user != ROOT_USER) {
            changes.push(AccessChange::AddUser { user: user.clone() });
            for role in roles {
                changes.push(AccessChange::GrantRole { user: user.clone(), role: role.clone() });
            }
        }
        for (&hash, Token { id, user }) in &self.tokens {
            changes.push(AccessChange::AddToken { user: user.clone(), id: id.clone(), hash });
        }
        changes
    }

    /// The policy after a change. A new user gets `session_key`.
    pub fn changed(mut self, change: AccessChange, session_key: [u8; 16]) -> Result<Policy> {
        match change {
            AccessChange::AddUser { user } => {
                check_custom(&user, &[NODE_USER])?;
                self.users
                    .entry(user)
                    .or_insert(User { roles: BTreeSet::new(), session_key: Some(session_key) });
            }
            AccessChange::RemoveUser { user } => {
                self.user(&user)?;
                self.users.remove(&user);
                self.tokens.retain(|_, token| token.user != user);
            }
            AccessChange::AddRole { role } => {
                check_name(&role)?;
                self.roles.entry(role).or_default();
            }
            AccessChange::RemoveRole { role } => {
                self.role(&role)?;
                self.roles.remove(&role);
                self.users.values_mut().for_each(|user| user.roles.retain(|held| *held != role));
            }
            AccessChange::GrantRole { user, role } => {
                if role != ADMIN_ROLE {
                    self.role(&role)?;
                }
                self.user(&user)?.roles.insert(role);
            }
            AccessChange::RevokeRole { user, role } => {
                self.user(&user)?
                    .roles
                    .take(&role)
                    .ok_or_else(|| missing("the user does not have this role", "user"))?;
            }
            AccessChange::GrantPrefix { role, prefix, permission } => {
                if prefix.len() > limits::KEY_BYTES {
                    return Err(Error::new(Kind::TooLarge, "the prefix is longer than any key")
                        .with("limit", limits::KEY_BYTES));
                }
                self.role(&role)?.insert(prefix, permission);
            }
            AccessChange::RevokePrefix { role, prefix } => {
                self.role(&role)?.remove(&prefix).ok_or_else(|| {
                    missing("the role has no grant on exactly this prefix", "role")
                })?;
            }
            AccessChange::AddToken { user, id, hash } => {
                check_name(&id)?;
                if user != ROOT_USER {
                    self.user(&user)?;
                }
                self.tokens.insert(hash, Token { id, user });
            }
            AccessChange::RevokeToken { id } => {
                if self.tokens.extract_if(.., |_, token| token.id == id).count() == 0 {
                    return Err(missing("no token has this id", "user"));
                }
            }
        }
        if !postcard::to_stdvec(&self).is_ok_and(|bytes| bytes.len() <= MAX_BYTES) {
            return Err(Error::new(
                Kind::TooLarge,
                "the access policy is full; remove unused users, grants or tokens",
            )
            .with("limit", MAX_BYTES));
        }
        Ok(self)
    }

    fn user(&mut self, name: &str) -> Result<&mut User> {
        check_custom(name, &[ROOT_USER, NODE_USER])?;
        self.users.get_mut(name).ok_or_else(|| missing("no such user", "user").with("user", name))
    }

    fn role(&mut self, name: &str) -> Result<&mut BTreeMap<Vec<u8>, Permission>> {
        check_custom(name, &[ADMIN_ROLE])?;
        self.roles.get_mut(name).ok_or_else(|| missing("no such role", "role").with("role", name))
    }
}

fn check_custom(name: &str, built_in: &[&str]) -> Result<()> {
    if built_in.contains(&name) {
        return Err(Error::invalid_argument(
            "this name is built in and cannot be changed; choose another",
        )
        .with("name", name));
    }
    check_name(name)
}

fn missing(what: &str, command: &str) -> Error {
    Error::new(Kind::NotFound, format!("{what}; see `distkv {command} list`"))
}
