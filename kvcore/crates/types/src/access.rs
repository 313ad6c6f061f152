//! Access control types: principals, roles, grants and changes to them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use serde::{Deserialize, Serialize};

use super::error::{Error, Result};

/// The built-in administrator.
pub const ROOT_USER: &str = "root";
/// The common name of node certificates. No user has this name.
pub const NODE_USER: &str = "node";
/// The built-in role that allows everything that `root` may do.
pub const ADMIN_ROLE: &str = "admin";
/// Users with a role of this name may take backups. An administrator creates it like any other role.
pub const BACKUP_ROLE: &str = "distkv:backup";

/// The caller's identity, as authenticated by the transport.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Principal {
    /// Unauthenticated. Every request is refused.
    #[default]
    Anonymous,
    /// The node's own process, or a plaintext connection to a node that allows those. No restrictions apply.
    Trusted,
    /// The holder of a node certificate.
    Node,
    /// The holder of this user's certificate.
    User(Arc<str>),
    /// The sender of a token, which may be invalid.
    Token(TokenHash),
}

impl Principal {
    /// Whether the caller may act as a member of the cluster.
    pub fn may_be_node(&self) -> bool {
        matches!(self, Principal::Trusted | Principal::Node)
    }
}

/// The SHA-256 of a token. Tokens have 256 random bits, so a slow or salted hash would add nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// Hashes a token.
    pub fn of(token: &[u8]) -> TokenHash {
        let mut hash = [0; 32];
        hash.iter_mut().zip(digest(&SHA256, token).as_ref()).for_each(|(to, from)| *to = *from);
        TokenHash(hash)
    }
}

/// A new token, `dkv_ID_SECRET`, and its id.
pub fn new_token() -> Result<(String, String)> {
    let id = hex(&secret::<8>()?);
    Ok((format!("dkv_{id}_{}", hex(&secret::<32>()?)), id))
}

/// Lower-case hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Bytes from the operating system's random number generator.
pub fn secret<const N: usize>() -> Result<[u8; N]> {
    let random = ring::rand::generate(&SystemRandom::new());
    random
        .map(ring::rand::Random::expose)
        .map_err(|_| Error::internal("the system's random number generator failed"))
}

/// Checks the name of a user or role.
///
/// # Errors
/// `InvalidArgument` unless it has 1 to 64 ASCII letters, digits and `-_.@:`.
pub fn check_name(name: &str) -> Result<()> {
    if (1..=64).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:".contains(c))
    {
        return Ok(());
    }
    Err(Error::invalid_argument("a name must have 1 to 64 ASCII letters, digits and -_.@:")
        .with("name", name.escape_debug().take(20).collect::<String>()))
}

/// The operations that a grant allows. Parses from and prints as `read`, `write` or `readwrite`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// Gets and scans.
    Read,
    /// Puts and deletes.
    Write,
    /// Both.
    ReadWrite,
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Permission::Read => "read",
            Permission::Write => "write",
            Permission::ReadWrite => "readwrite",
        })
    }
}

impl FromStr for Permission {
    type Err = Error;

    fn from_str(text: &str) -> Result<Permission> {
        let all = [Permission::Read, Permission::Write, Permission::ReadWrite];
        all.into_iter().find(|known| known.to_string() == text).ok_or_else(|| {
            Error::invalid_argument("unknown permission; use read, write or readwrite")
                .with("permission", text.escape_debug())
        })
    }
}

/// A change to users, roles or tokens. Adding what exists succeeds; removing what does not exist is `NotFound`.
// Stored in the metadata log: add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are named in the variants' docs")]
pub enum AccessChange {
    /// Creates a user without roles.
    AddUser { user: String },
    /// Removes a user and its tokens.
    RemoveUser { user: String },
    /// Creates a role without grants.
    AddRole { role: String },
    /// Removes a role, from its users too.
    RemoveRole { role: String },
    /// Gives a role to a user.
    GrantRole { user: String, role: String },
    /// Takes a role from a user.
    RevokeRole { user: String, role: String },
    /// Sets a role's permission on the keys that start with a prefix. The empty prefix covers all keys.
    GrantPrefix { role: String, prefix: Vec<u8>, permission: Permission },
    /// Removes a role's grant on exactly that prefix.
    RevokePrefix { role: String, prefix: Vec<u8> },
    /// Stores the hash of a user's token under an id. `Client::create_token` sends it.
    #[doc(hidden)]
    AddToken { user: String, id: String, hash: TokenHash },
    /// Revokes the token `dkv_ID_...` by its id.
    RevokeToken { id: String },
}
