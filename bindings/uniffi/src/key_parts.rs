//! Builds a key from parts, and takes it apart.

use kvcore::api;

use crate::call::guard;
use crate::error::CallError;

/// A part of a key.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum KeyPart {
    /// Any text.
    Text {
        /// The text.
        text: String,
    },
    /// Integers sort by value.
    Integer {
        /// The integer.
        number: i64,
    },
}

/// Joins parts into a key.
#[uniffi::export]
pub fn join_key(parts: Vec<KeyPart>) -> String {
    let parts = parts.into_iter().map(|part| match part {
        KeyPart::Text { text } => api::KeyPart::Text(text),
        KeyPart::Integer { number } => api::KeyPart::Integer(number),
    });
    api::key(&Vec::from_iter(parts))
}

/// The inverse of `join_key`.
#[uniffi::export]
pub fn split_key(key: Vec<u8>) -> Result<Vec<KeyPart>, CallError> {
    let parts = guard(|| api::key_parts(&key))?.into_iter().map(|part| match part {
        api::KeyPart::Text(text) => KeyPart::Text { text },
        api::KeyPart::Integer(number) => KeyPart::Integer { number },
    });
    Ok(parts.collect())
}
