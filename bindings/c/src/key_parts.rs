//! Exports that build a key from parts, and take it apart.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ptr;

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{self, Error, KeyPart, Result};

use crate::bytes::{self, distkv_bytes, distkv_slice};
use crate::error::distkv_error;
use crate::guard;
use crate::handles::{self, Out};

/// A part of a key: a text or an integer.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct distkv_key_part {
    /// UTF-8. Ignored for an integer.
    pub text: distkv_slice,
    /// Whether the part is `integer`.
    pub is_integer: bool,
    /// Ignored for a text.
    pub integer: i64,
}

impl distkv_key_part {
    fn copy(self) -> Result<KeyPart> {
        if self.is_integer {
            return Ok(KeyPart::Integer(self.integer));
        }
        let text = String::from_utf8(bytes::copy(self.text, "text", KEY_BYTES)?.into());
        text.map(KeyPart::Text)
            .map_err(|error| Error::invalid_argument("text is not UTF-8").because(error))
    }
}

/// Joins parts into a key, such as "tickets/acme/#b42/". No text can reach into another part, and integers sort by
/// value. The result is also the prefix of all keys that begin with these parts, and of no others.
///
/// @param parts `count` parts. Borrowed for the call.
/// @param key   Receives the key, NULL on failure. Free it with distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_make_key(
    parts: *const distkv_key_part,
    count: usize,
    key: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::bytes_output(key, "key", || {
        // Each part takes at least one byte of the key.
        let parts = bytes::copy_array(parts, count, "parts", KEY_BYTES)?;
        let parts = parts.into_iter().map(distkv_key_part::copy).collect::<Result<Vec<_>>>()?;
        Ok(api::key(&parts))
    })
}

/// Reads one part of a key that distkv_make_key has made.
///
/// @param key     Borrowed for the call.
/// @param index   Counted from 0.
/// @param found   Receives whether the key has that many parts, false on failure. May be NULL.
/// @param text    Receives the part if it is a text, otherwise NULL. Free it with distkv_bytes_free. May be NULL.
/// @param integer Receives the part if it is an integer, otherwise 0. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT for any other key, DISTKV_TOO_LARGE. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_key_part_at(
    key: distkv_slice,
    index: usize,
    found: *mut bool,
    text: *mut *mut distkv_bytes,
    integer: *mut i64,
) -> *mut distkv_error {
    guard::call(|| {
        let found = Out::optional(found, false);
        let text = Out::optional(text, ptr::null_mut());
        let integer = Out::optional(integer, 0);
        let part = api::key_parts(&bytes::copy(key, "key", KEY_BYTES)?)?.into_iter().nth(index);
        found.set(part.is_some());
        match part {
            Some(KeyPart::Text(part)) => {
                text.set_with(|| handles::into_raw(distkv_bytes::new(part.into())))
            }
            Some(KeyPart::Integer(part)) => integer.set(part),
            None => {}
        }
        Ok(())
    })
}
