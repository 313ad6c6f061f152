//! The users and roles of the access policy, as they are listed to an administrator.

use kvcore_types::access::Permission;
use serde::{Deserialize, Serialize};

/// All users and roles, built-in ones included.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessList {
    /// The users, by name.
    pub users: Vec<UserInfo>,
    /// The roles, by name.
    pub roles: Vec<RoleInfo>,
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UserInfo {
    /// Its name.
    pub name: String,
    /// The names of its roles.
    pub roles: Vec<String>,
    /// The ids of its tokens.
    pub tokens: Vec<String>,
}

/// One role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoleInfo {
    /// Its name.
    pub name: String,
    /// Its grants.
    pub grants: Vec<Grant>,
}

/// A permission on a key prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grant {
    /// The prefix; empty for all keys.
    pub prefix: Vec<u8>,
    /// The allowed operations.
    pub permission: Permission,
}
