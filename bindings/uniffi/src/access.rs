//! Administration of users, roles and tokens.

use std::sync::Arc;

use kvcore::api;

use crate::call::{Cancel, call};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::options::CallOptions;
use crate::record::{Export, record};

/// What a grant allows on its keys.
#[derive(Clone, Copy, Debug, uniffi::Enum)]
pub enum Permission {
    /// Gets and scans.
    Read,
    /// Puts and deletes.
    Write,
    /// Both.
    ReadWrite,
}

impl From<Permission> for api::Permission {
    fn from(permission: Permission) -> Self {
        match permission {
            Permission::Read => Self::Read,
            Permission::Write => Self::Write,
            Permission::ReadWrite => Self::ReadWrite,
        }
    }
}

impl Export<Permission> for api::Permission {
    fn export(self) -> Permission {
        match self {
            Self::Read => Permission::Read,
            Self::Write => Permission::Write,
            Self::ReadWrite => Permission::ReadWrite,
        }
    }
}

/// A change to users, roles or tokens. The variants are those of the core's type.
#[derive(uniffi::Enum)]
pub enum AccessChange {
    AddUser { user: String },
    RemoveUser { user: String },
    AddRole { role: String },
    RemoveRole { role: String },
    GrantRole { user: String, role: String },
    RevokeRole { user: String, role: String },
    GrantPrefix { role: String, prefix: Vec<u8>, permission: Permission },
    RevokePrefix { role: String, prefix: Vec<u8> },
    RevokeToken { id: String },
}

impl From<AccessChange> for api::AccessChange {
    fn from(change: AccessChange) -> Self {
        match change {
            AccessChange::AddUser { user } => Self::AddUser { user },
            AccessChange::RemoveUser { user } => Self::RemoveUser { user },
            AccessChange::AddRole { role } => Self::AddRole { role },
            AccessChange::RemoveRole { role } => Self::RemoveRole { role },
            AccessChange::GrantRole { user, role } => Self::GrantRole { user, role },
            AccessChange::RevokeRole { user, role } => Self::RevokeRole { user, role },
            AccessChange::GrantPrefix { role, prefix, permission } => {
                Self::GrantPrefix { role, prefix, permission: permission.into() }
            }
            AccessChange::RevokePrefix { role, prefix } => Self::RevokePrefix { role, prefix },
            AccessChange::RevokeToken { id } => Self::RevokeToken { id },
        }
    }
}

record! {
    /// All users and roles, built-in ones included.
    pub struct AccessList from api::AccessList {
        /// The users, by name.
        pub users: Vec<UserInfo>,
        /// The roles, by name.
        pub roles: Vec<RoleInfo>,
    }
}

record! {
    /// One user.
    pub struct UserInfo from api::UserInfo {
        /// Its name.
        pub name: String,
        /// The names of its roles.
        pub roles: Vec<String>,
        /// The ids of its tokens.
        pub tokens: Vec<String>,
    }
}

record! {
    /// One role.
    pub struct RoleInfo from api::RoleInfo {
        /// Its name.
        pub name: String,
        /// What it allows.
        pub grants: Vec<Grant>,
    }
}

record! {
    /// A permission on a key prefix.
    pub struct Grant from api::Grant {
        /// The prefix; empty for all keys.
        pub prefix: Vec<u8>,
        /// What is allowed.
        pub permission: Permission,
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Changes users, roles or tokens.
    #[uniffi::method(default(cancel = None))]
    pub async fn change_access(
        &self,
        change: AccessChange,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        call(cancel, || Ok(self.client.change_access(change.into(), options.options()?))).await
    }

    /// Creates a token for a user. It cannot be shown again.
    #[uniffi::method(default(cancel = None))]
    pub async fn create_token(
        &self,
        user: String,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<String, CallError> {
        call(cancel, || Ok(self.client.create_token(&user, options.options()?))).await
    }

    /// All users and roles.
    #[uniffi::method(default(cancel = None))]
    pub async fn access_list(
        &self,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<AccessList, CallError> {
        Ok(call(cancel, || Ok(self.client.access_list(options.options()?))).await?.into())
    }
}
