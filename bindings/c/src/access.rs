//! Exports for the administration of users, roles and tokens.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::{c_char, c_int};
use std::ptr;

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{AccessChange, AccessList, Error, Kind, Op, Permission, Result};

use crate::administration::{report, write};
use crate::bytes::{distkv_bytes, distkv_slice, text};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Out;
use crate::options::distkv_options;
use crate::{bytes, guard, handles};

/// Permission to get and scan keys.
pub const DISTKV_ACCESS_READ: c_int = 1;
/// Permission to put and delete keys.
pub const DISTKV_ACCESS_WRITE: c_int = 2;
/// Permission to read and write keys.
pub const DISTKV_ACCESS_READWRITE: c_int = 3;

/// Creates a user without roles. Succeeds if it exists. Since API version 3.
///
/// @param user    1 to 64 bytes of letters, digits and "-_.@:", NUL-terminated, like all names of users and roles.
///                Borrowed for the call.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return NULL, or DISTKV_UNAUTHENTICATED, DISTKV_PERMISSION_DENIED (the caller is not an administrator),
/// DISTKV_INVALID_ARGUMENT (such as a malformed or built-in name), DISTKV_TOO_LARGE, DISTKV_UNSUPPORTED (an upgrade
/// is not finalized), DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_add_user(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, add_user(user)?, options)))
}

/// Asynchronous form of distkv_client_add_user, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_add_user_async(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, add_user(user)?, options), Ok)
}

fn add_user(user: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::AddUser { user: text(user, "user")? })
}

/// Removes a user and its tokens. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove_user(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, remove_user(user)?, options)))
}

/// Asynchronous form of distkv_client_remove_user, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove_user_async(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, remove_user(user)?, options), Ok)
}

fn remove_user(user: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::RemoveUser { user: text(user, "user")? })
}

/// Creates a role without grants. Succeeds if it exists. Since API version 3.
///
/// @return As distkv_client_add_user. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_add_role(
    client: *const distkv_client,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, add_role(role)?, options)))
}

/// Asynchronous form of distkv_client_add_role, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_add_role_async(
    client: *const distkv_client,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, add_role(role)?, options), Ok)
}

fn add_role(role: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::AddRole { role: text(role, "role")? })
}

/// Removes a role, from its users too. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove_role(
    client: *const distkv_client,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, remove_role(role)?, options)))
}

/// Asynchronous form of distkv_client_remove_role, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove_role_async(
    client: *const distkv_client,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, remove_role(role)?, options), Ok)
}

fn remove_role(role: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::RemoveRole { role: text(role, "role")? })
}

/// Gives a role to a user. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_grant_role(
    client: *const distkv_client,
    user: *const c_char,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, grant_role(user, role)?, options)))
}

/// Asynchronous form of distkv_client_grant_role, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_grant_role_async(
    client: *const distkv_client,
    user: *const c_char,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, grant_role(user, role)?, options), Ok)
}

fn grant_role(user: *const c_char, role: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::GrantRole { user: text(user, "user")?, role: text(role, "role")? })
}

/// Takes a role from a user. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_role(
    client: *const distkv_client,
    user: *const c_char,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, revoke_role(user, role)?, options)))
}

/// Asynchronous form of distkv_client_revoke_role, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_role_async(
    client: *const distkv_client,
    user: *const c_char,
    role: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, revoke_role(user, role)?, options), Ok)
}

fn revoke_role(user: *const c_char, role: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::RevokeRole { user: text(user, "user")?, role: text(role, "role")? })
}

/// Sets a role's permission on the keys that start with a prefix. Since API version 3.
///
/// @param prefix     Empty for all keys. Borrowed for the call.
/// @param permission A DISTKV_ACCESS_ constant.
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_grant_prefix(
    client: *const distkv_client,
    role: *const c_char,
    prefix: distkv_slice,
    permission: c_int,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, grant_prefix(role, prefix, permission)?, options)))
}

/// Asynchronous form of distkv_client_grant_prefix, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_grant_prefix_async(
    client: *const distkv_client,
    role: *const c_char,
    prefix: distkv_slice,
    permission: c_int,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, grant_prefix(role, prefix, permission)?, options), Ok)
}

fn grant_prefix(
    role: *const c_char,
    prefix: distkv_slice,
    permission: c_int,
) -> Result<AccessChange> {
    Ok(AccessChange::GrantPrefix {
        role: text(role, "role")?,
        prefix: bytes::copy(prefix, "prefix", KEY_BYTES)?.to_vec(),
        permission: parse_permission(permission)?,
    })
}

/// Removes a role's grant on exactly this prefix. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_prefix(
    client: *const distkv_client,
    role: *const c_char,
    prefix: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, revoke_prefix(role, prefix)?, options)))
}

/// Asynchronous form of distkv_client_revoke_prefix, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_prefix_async(
    client: *const distkv_client,
    role: *const c_char,
    prefix: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, revoke_prefix(role, prefix)?, options), Ok)
}

fn revoke_prefix(role: *const c_char, prefix: distkv_slice) -> Result<AccessChange> {
    Ok(AccessChange::RevokePrefix {
        role: text(role, "role")?,
        prefix: bytes::copy(prefix, "prefix", KEY_BYTES)?.to_vec(),
    })
}

/// Revokes the token "dkv_ID_SECRET", given its ID or the whole token. Since API version 3.
///
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_token(
    client: *const distkv_client,
    id: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| change(client, revoke_token(id)?, options)))
}

/// Asynchronous form of distkv_client_revoke_token, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_token_async(
    client: *const distkv_client,
    id: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| change(client, revoke_token(id)?, options), Ok)
}

fn revoke_token(id: *const c_char) -> Result<AccessChange> {
    Ok(AccessChange::RevokeToken { id: text(id, "id")? })
}

/// Creates a token for a user. It cannot be shown again. Since API version 3.
///
/// @param token Receives the token, in ASCII and not NUL-terminated, NULL on failure. Free it with
///              distkv_bytes_free.
/// @return As distkv_client_add_user; also DISTKV_NOT_FOUND. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_create_token(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
    token: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(token, "token", ptr::null_mut())?;
        let created = guard::wait(|| create_token(client, user, options))?;
        out.set(handles::give(distkv_bytes::new(created.into())));
        Ok(())
    })
}

/// Asynchronous form of distkv_client_create_token, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_create_token_async(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| create_token(client, user, options), Ok)
}

fn create_token(
    client: *const distkv_client,
    user: *const c_char,
    options: *const distkv_options,
) -> Result<Op<String>> {
    let client = distkv_client::get(client)?;
    Ok(client.create_token(&text(user, "user")?, distkv_options::for_call(options)))
}

/// Returns all users and roles as a JSON object {"users": [{"name", "roles", "tokens"}], "roles": [{"name",
/// "grants": [{"prefix", "permission"}]}]}. Tokens are listed by id, and a prefix is an array of byte values; later
/// versions may add fields. Since API version 3.
///
/// @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return As distkv_client_add_user. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_access_list_json(
    client: *const distkv_client,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || access_list(client, options))
}

/// Asynchronous form of distkv_client_access_list_json, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_access_list_json_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| access_list(client, options), write)
}

fn access_list(
    client: *const distkv_client,
    options: *const distkv_options,
) -> Result<Op<AccessList>> {
    Ok(distkv_client::get(client)?.access_list(distkv_options::for_call(options)))
}

fn change(
    client: *const distkv_client,
    change: AccessChange,
    options: *const distkv_options,
) -> Result<Op<()>> {
    Ok(distkv_client::get(client)?.change_access(change, distkv_options::for_call(options)))
}

fn parse_permission(permission: c_int) -> Result<Permission> {
    match permission {
        DISTKV_ACCESS_READ => Ok(Permission::Read),
        DISTKV_ACCESS_WRITE => Ok(Permission::Write),
        DISTKV_ACCESS_READWRITE => Ok(Permission::ReadWrite),
        _ => Err(Error::new(
            Kind::InvalidArgument,
            "unknown permission; use a DISTKV_ACCESS_ constant",
        )
        .with("permission", permission)),
    }
}
