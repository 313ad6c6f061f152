//! Permissions of roles.

use kvcore::api;

use crate::record::Export;

/// The operations that a grant allows.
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
