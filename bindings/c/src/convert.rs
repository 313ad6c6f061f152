//! Converts the arguments and results of the generated calls.

use std::ffi::{c_char, c_int};

use kvcore::api::{Bytes, Error, Kind, Newcomer, PartitionId, Permission, Result};

use crate::bytes;

/// Permission to get and scan keys.
pub const DISTKV_ACCESS_READ: c_int = 1;
/// Permission to put and delete keys.
pub const DISTKV_ACCESS_WRITE: c_int = 2;
/// Permission to read and write keys.
pub const DISTKV_ACCESS_READWRITE: c_int = 3;

pub(crate) fn permission(permission: c_int) -> Result<Permission> {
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

pub(crate) fn json<T: serde::Serialize>(value: T) -> Result<Bytes> {
    serde_json::to_vec(&value)
        .map(Bytes::from)
        .map_err(|error| Error::internal("a report cannot be written as json").because(error))
}

pub(crate) fn partition_id(partition: u32) -> Result<PartitionId> {
    u16::try_from(partition)
        .map(PartitionId)
        .map_err(|_| Error::new(Kind::NotFound, "no such partition").with("partition", partition))
}

/// Parses a comma-separated list, which may be null.
pub(crate) fn list<T>(
    text: *const c_char,
    name: &'static str,
    parse: impl Fn(&str) -> Result<T>,
) -> Result<Vec<T>> {
    match bytes::optional_text(text, name)?.as_deref() {
        None | Some("") => Ok(Vec::new()),
        Some(text) => text.split(',').map(parse).collect(),
    }
}

/// Parses "WEIGHT" or "WEIGHT:ZONE".
pub(crate) fn newcomer(text: &str) -> Result<Newcomer> {
    let (weight, zone) = match text.split_once(':') {
        Some((weight, zone)) => (weight, Some(zone.to_owned())),
        None => (text, None),
    };
    let invalid = || {
        Error::new(Kind::InvalidArgument, "a node to add must be WEIGHT or WEIGHT:ZONE")
            .with("newcomer", text)
    };
    if zone.as_deref() == Some("") {
        return Err(invalid());
    }
    Ok(Newcomer { weight: weight.parse().map_err(|_| invalid())?, zone })
}
