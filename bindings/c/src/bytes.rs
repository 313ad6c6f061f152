//! Passes bytes and strings across the ABI. Inputs are borrowed and copied; `distkv_bytes` outputs are
//! caller-owned.
//!
//! A slice's length is checked against its limit before its pointer is read.
#![allow(unsafe_code, reason = "the place where the caller's bytes are read")]

use std::ffi::{CStr, CString, OsStr, c_char, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{ptr, slice};

use kvcore::api::{Bytes, Consistency, Entry, Error, Kind, Result};

use crate::{call_options, guard, handles};

/// A borrowed byte range. The library reads input slices during the call and keeps no pointer to them. Output
/// slices belong to the library, and the function that returns one documents its lifetime. A length of 0 is an
/// empty value; the pointer is then ignored and may be NULL.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct distkv_slice {
    /// The first byte.
    pub data: *const u8,
    /// The length in bytes.
    pub len: usize,
}

impl distkv_slice {
    /// No bytes.
    pub(crate) const fn nothing() -> distkv_slice {
        distkv_slice { data: ptr::null(), len: 0 }
    }

    /// Lends bytes to the caller, who is told how long they last.
    pub(crate) fn lent(bytes: &[u8]) -> distkv_slice {
        distkv_slice { data: bytes.as_ptr(), len: bytes.len() }
    }
}

/// An immutable buffer that the caller owns and frees with distkv_bytes_free. It stays valid after its client or
/// node is closed or freed.
pub struct distkv_bytes(pub(crate) Bytes, Option<Consistency>);

impl distkv_bytes {
    /// Any bytes.
    pub(crate) fn new(bytes: Bytes) -> distkv_bytes {
        distkv_bytes(bytes, None)
    }

    /// The value of a key, which knows how it was read.
    pub(crate) fn read(entry: Entry) -> distkv_bytes {
        distkv_bytes(entry.value, Some(entry.consistency))
    }
}

/// Returns a slice that borrows a NUL-terminated string, excluding the NUL. NULL makes an empty slice.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_slice_text(text: *const c_char) -> distkv_slice {
    guard::answer(distkv_slice::nothing(), || distkv_slice {
        data: text.cast(),
        len: terminated(text).map_or(0, |text| text.to_bytes().len()),
    })
}

/// Returns a pointer to the data, valid until the buffer is freed; NULL if `bytes` is NULL. Do not dereference
/// it if the length is 0. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_data(bytes: *const distkv_bytes) -> *const u8 {
    guard::answer(ptr::null(), || {
        handles::look_if_any(bytes, |bytes| bytes.map_or(ptr::null(), |bytes| bytes.0.as_ptr()))
    })
}

/// Returns the length in bytes; 0 if `bytes` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_len(bytes: *const distkv_bytes) -> usize {
    guard::answer(0, || handles::look_if_any(bytes, |bytes| bytes.map_or(0, |bytes| bytes.0.len())))
}

/// Returns the consistency level of the read, one of the DISTKV_CONSISTENCY_ constants: the requested level or
/// stronger; a newer library may return one that this header does not know. -1 if the buffer is not the result
/// of a read, or if `bytes` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_consistency(bytes: *const distkv_bytes) -> c_int {
    guard::answer(-1, || {
        let read = handles::look_if_any(bytes, |bytes| bytes.and_then(|bytes| bytes.1));
        read.map_or(-1, call_options::number)
    })
}

/// Frees bytes. NULL does nothing. No other thread may be using them.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_free(bytes: *mut distkv_bytes) {
    guard::answer((), || drop(handles::take_back(bytes)));
}

/// A copy of the caller's bytes, of which there may be `most`. The length is judged before the bytes
/// are touched: one that is out of all proportion is told, not followed.
///
/// # Errors
/// `InvalidArgument` naming a null pointer with a length; `TooLarge`.
pub(crate) fn copy(from: distkv_slice, name: &'static str, most: usize) -> Result<Bytes> {
    if from.len == 0 {
        return Ok(Bytes::new());
    }
    if from.len > most {
        return Err(Error::new(Kind::TooLarge, format!("{name} is too large"))
            .with("bytes", from.len)
            .with("limit", most));
    }
    if from.data.is_null() {
        return Err(handles::null(name).with("len", from.len));
    }
    // SAFETY: not null, and by contract that many readable bytes, which nobody changes during the
    // call; far fewer than isize::MAX of them.
    Ok(Bytes::copy_from_slice(unsafe { slice::from_raw_parts(from.data, from.len) }))
}

/// How much an array of the caller's may hold, and what it is called in messages.
pub(crate) struct Array {
    /// The whole of it, such as `keys`.
    pub name: &'static str,
    /// One of them, such as `key`.
    pub one: &'static str,
    /// How many there may be.
    pub most: usize,
    /// How many bytes one may have.
    pub bytes: usize,
    /// How many bytes all may have together.
    pub bytes_in_all: usize,
}

impl Array {
    /// Copies of the bytes in an array of `count` slices. As in [`copy`], what is out of all proportion is told,
    /// not followed.
    ///
    /// # Errors
    /// `InvalidArgument` naming a null pointer, to the array or in it; `TooLarge`.
    pub(crate) fn copy(&self, from: *const distkv_slice, count: usize) -> Result<Vec<Bytes>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        if count > self.most {
            return Err(Error::new(Kind::TooLarge, format!("too many {}", self.name))
                .with("count", count)
                .with("limit", self.most));
        }
        if from.is_null() {
            return Err(handles::null(self.name).with("count", count));
        }
        // SAFETY: not null, and by contract that many readable slices, which nobody changes during the call;
        // far fewer than isize::MAX bytes of them.
        let slices = unsafe { slice::from_raw_parts(from, count) };
        let mut left = self.bytes_in_all;
        let copies = slices.iter().enumerate().map(|(at, one)| {
            let copied =
                copy(*one, self.one, self.bytes).map_err(|error| error.with("index", at))?;
            left = left.checked_sub(copied.len()).ok_or_else(|| {
                Error::new(Kind::TooLarge, format!("{} are too large in total", self.name))
                    .with("limit", self.bytes_in_all)
            })?;
            Ok(copied)
        });
        copies.collect()
    }
}

/// A copy of the caller's NUL-terminated text.
///
/// # Errors
/// `InvalidArgument` naming a null pointer or a text that is not UTF-8.
pub(crate) fn text(from: *const c_char, name: &'static str) -> Result<String> {
    let bytes = terminated(from).ok_or_else(|| handles::null(name))?;
    bytes.to_str().map(str::to_owned).map_err(|error| {
        Error::new(Kind::InvalidArgument, "text is not UTF-8").with("argument", name).because(error)
    })
}

/// A copy of the caller's NUL-terminated text, which may be left out by a null pointer.
///
/// # Errors
/// `InvalidArgument` naming a text that is not UTF-8.
pub(crate) fn text_if_any(from: *const c_char, name: &'static str) -> Result<Option<String>> {
    if from.is_null() { Ok(None) } else { text(from, name).map(Some) }
}

/// A copy of the caller's NUL-terminated text, with invalid UTF-8 replaced. Null is empty.
pub(crate) fn lossy_text(from: *const c_char) -> String {
    terminated(from).unwrap_or_default().to_string_lossy().into_owned()
}

/// A copy of the caller's NUL-terminated path, which may be any bytes.
///
/// # Errors
/// `InvalidArgument` naming a null pointer.
pub(crate) fn path(from: *const c_char, name: &'static str) -> Result<PathBuf> {
    let bytes = terminated(from).ok_or_else(|| handles::null(name))?;
    Ok(PathBuf::from(OsStr::from_bytes(bytes.to_bytes())))
}

/// Text for C to read. It cannot hold a NUL, so a NUL in it is replaced.
pub(crate) fn for_c(text: String) -> CString {
    CString::new(text.replace('\0', "\u{fffd}")).unwrap_or_default()
}

fn terminated<'a>(from: *const c_char) -> Option<&'a CStr> {
    // SAFETY: not null, and by contract NUL-terminated and left alone during the call, which no one
    // here outlasts with what is borrowed.
    (!from.is_null()).then(|| unsafe { CStr::from_ptr(from) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_slice_may_be_null_and_no_other() {
        assert_eq!(
            copy(distkv_slice { data: ptr::null(), len: 0 }, "value", 8).unwrap(),
            Bytes::new()
        );
        let error = copy(distkv_slice { data: ptr::null(), len: 3 }, "value", 8).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`value` len=`3`");
    }

    #[test]
    fn a_length_above_the_limit_is_not_followed() {
        let huge = distkv_slice { data: b"k".as_ptr(), len: usize::MAX };
        let error = copy(huge, "key", 8).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "key is too large bytes=`18446744073709551615` limit=`8`");
    }

    const KEYS: Array = Array { name: "keys", one: "key", most: 3, bytes: 4, bytes_in_all: 8 };

    #[test]
    fn an_array_is_copied_as_far_as_its_limits_allow() {
        let (one, four) = (distkv_slice::lent(b"1"), distkv_slice::lent(b"four"));
        let nothing = distkv_slice::nothing();
        assert_eq!(KEYS.copy([one, nothing, four].as_ptr(), 3).unwrap(), ["1", "", "four"]);
        assert_eq!(KEYS.copy([four, four].as_ptr(), 2).unwrap(), ["four", "four"]);
        let error = KEYS.copy([four, four, one].as_ptr(), 3).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "keys are too large in total limit=`8`");
        let error = KEYS.copy([one, distkv_slice::lent(b"fives")].as_ptr(), 2).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "key is too large bytes=`5` limit=`4` index=`1`");
    }

    #[test]
    fn an_array_may_be_null_only_if_it_is_empty() {
        assert_eq!(KEYS.copy(ptr::null(), 0).unwrap(), Vec::<Bytes>::new());
        let error = KEYS.copy(ptr::null(), 2).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`keys` count=`2`");
        let lost = distkv_slice { data: ptr::null(), len: 3 };
        let error = KEYS.copy([lost].as_ptr(), 1).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`key` len=`3` index=`0`");
    }

    #[test]
    fn a_count_above_the_limit_is_not_followed() {
        let one = distkv_slice::lent(b"1");
        let error = KEYS.copy(&raw const one, usize::MAX).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "too many keys count=`18446744073709551615` limit=`3`");
    }

    #[test]
    fn text_goes_in_and_out() {
        let slice = distkv_slice_text(c"city".as_ptr());
        assert_eq!(copy(slice, "key", 8).unwrap(), "city");
        assert_eq!(distkv_slice_text(ptr::null()).len, 0);
        assert_eq!(text(c"city".as_ptr(), "zone").unwrap(), "city");
        assert_eq!(text(c"\xff".as_ptr(), "zone").unwrap_err().kind(), Kind::InvalidArgument);
        assert_eq!(text_if_any(c"city".as_ptr(), "with").unwrap().as_deref(), Some("city"));
        assert_eq!(text_if_any(ptr::null(), "with").unwrap(), None);
        assert!(text_if_any(c"\xff".as_ptr(), "with").is_err());
        assert_eq!(path(c"/\xff".as_ptr(), "data_dir").unwrap().as_os_str().as_bytes(), b"/\xff");
        assert_eq!(for_c("a\0b".into()).to_str().unwrap(), "a\u{fffd}b");
    }

    #[test]
    fn owned_bytes_are_read_and_freed() {
        let bytes = handles::give(distkv_bytes::new(Bytes::from_static(b"Vienna")));
        assert_eq!(distkv_bytes_len(bytes), 6);
        let again = distkv_slice { data: distkv_bytes_data(bytes), len: distkv_bytes_len(bytes) };
        assert_eq!(copy(again, "value", 8).unwrap(), "Vienna");
        distkv_bytes_free(bytes);
        distkv_bytes_free(ptr::null_mut());
        assert_eq!(distkv_bytes_len(ptr::null()), 0);
        assert!(distkv_bytes_data(ptr::null()).is_null());
    }
}
