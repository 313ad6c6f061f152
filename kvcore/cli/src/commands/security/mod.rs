//! The commands for secrets, certificates, users, roles and tokens.

pub mod access;
mod authority;
pub mod certs;
mod pem_files;
mod revoke;
pub mod secret;
