//! Passes bytes and strings across the ABI. Inputs are borrowed and copied; `distkv_bytes` outputs are
//! caller-owned.
//!
//! A slice's length is checked against its limit before its pointer is read.
#![allow(unsafe_code, reason = "reads the caller's buffers")]

use std::ffi::{CStr, CString, OsStr, c_char, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{ptr, slice};

use kvcore::api::{Bytes, Consistency, Entry, Error, Kind, Result};

use crate::{handles, unwind};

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
    pub(crate) const fn empty() -> distkv_slice {
        distkv_slice { data: ptr::null(), len: 0 }
    }

    /// Borrows `bytes`. The export that returns the slice documents its lifetime.
    pub(crate) fn borrowed(bytes: &[u8]) -> distkv_slice {
        distkv_slice { data: bytes.as_ptr(), len: bytes.len() }
    }
}

/// An immutable buffer that the caller owns and frees with distkv_bytes_free. It stays valid after its client or
/// node is closed or freed.
pub struct distkv_bytes(pub(crate) Bytes, Option<Consistency>);

impl distkv_bytes {
    pub(crate) fn new(bytes: Bytes) -> distkv_bytes {
        distkv_bytes(bytes, None)
    }

    /// A key's value, with the consistency level of the read.
    pub(crate) fn from_entry(entry: Entry) -> distkv_bytes {
        distkv_bytes(entry.value, Some(entry.consistency))
    }
}

/// Returns a slice that borrows a NUL-terminated string, excluding the NUL. NULL makes an empty slice.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_slice_text(text: *const c_char) -> distkv_slice {
    unwind::catch_or(distkv_slice::empty(), || distkv_slice {
        data: text.cast(),
        len: c_str(text).map_or(0, |text| text.to_bytes().len()),
    })
}

/// Returns a pointer to the data, valid until the buffer is freed; NULL if `bytes` is NULL. Do not dereference
/// it if the length is 0. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_data(bytes: *const distkv_bytes) -> *const u8 {
    handles::read(bytes, ptr::null(), |bytes| bytes.0.as_ptr())
}

/// Returns the length in bytes; 0 if `bytes` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_len(bytes: *const distkv_bytes) -> usize {
    handles::read(bytes, 0, |bytes| bytes.0.len())
}

/// Returns the consistency level of the read, one of the DISTKV_CONSISTENCY_ constants: the requested level or
/// stronger; a newer library may return one that this header does not know. -1 if the buffer is not the result
/// of a read, or if `bytes` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_consistency(bytes: *const distkv_bytes) -> c_int {
    handles::read(bytes, -1, |bytes| bytes.1.map_or(-1, |level| level.number() as c_int))
}

/// Frees bytes. NULL does nothing. No other thread may be using them.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_bytes_free(bytes: *mut distkv_bytes) {
    handles::free(bytes, drop);
}

/// Copies the caller's bytes. The length is checked against `limit` before the pointer is dereferenced.
///
/// # Errors
/// `InvalidArgument` naming a null pointer with a length; `TooLarge`.
pub(crate) fn copy(from: distkv_slice, name: &'static str, limit: usize) -> Result<Bytes> {
    if from.len == 0 {
        return Ok(Bytes::new());
    }
    if from.len > limit {
        return Err(Error::new(Kind::TooLarge, format!("{name} is too large"))
            .with("bytes", from.len)
            .with("limit", limit));
    }
    if from.data.is_null() {
        return Err(handles::null_argument(name).with("len", from.len));
    }
    // SAFETY: not null, and by contract `len` readable bytes that do not change during the call. The limit is far
    // below isize::MAX.
    Ok(Bytes::copy_from_slice(unsafe { slice::from_raw_parts(from.data, from.len) }))
}

/// Copies the caller's array. As in [`copy`], its length is checked before the pointer is dereferenced.
///
/// # Errors
/// `InvalidArgument` naming a null pointer with a length; `TooLarge`.
pub(crate) fn copy_array<T: Copy>(
    from: *const T,
    count: usize,
    name: &'static str,
    limit: usize,
) -> Result<Vec<T>> {
    if count == 0 {
        return Ok(Vec::new());
    }
    if count > limit {
        return Err(Error::new(Kind::TooLarge, format!("too many {name}"))
            .with("count", count)
            .with("limit", limit));
    }
    if from.is_null() {
        return Err(handles::null_argument(name).with("count", count));
    }
    // SAFETY: not null, and by contract `count` readable elements that do not change during the call. Their size
    // is far below isize::MAX.
    Ok(unsafe { slice::from_raw_parts(from, count) }.to_vec())
}

/// The limits of an array argument, and its names in error messages.
pub(crate) struct ArrayLimits {
    /// The array's name, such as `keys`.
    pub name: &'static str,
    /// An element's name, such as `key`.
    pub element_name: &'static str,
    pub max_len: usize,
    pub max_element_bytes: usize,
    pub max_total_bytes: usize,
}

impl ArrayLimits {
    /// Copies an array of `count` slices. As in [`copy`], sizes are checked before pointers are dereferenced.
    ///
    /// # Errors
    /// `InvalidArgument` naming a null pointer, to the array or in it; `TooLarge`.
    pub(crate) fn copy(&self, from: *const distkv_slice, count: usize) -> Result<Vec<Bytes>> {
        let slices = copy_array(from, count, self.name, self.max_len)?;
        let mut remaining = self.max_total_bytes;
        let copies = slices.iter().enumerate().map(|(index, one)| {
            let copied = copy(*one, self.element_name, self.max_element_bytes)
                .map_err(|error| error.with("index", index))?;
            remaining = remaining.checked_sub(copied.len()).ok_or_else(|| {
                Error::new(Kind::TooLarge, format!("{} are too large in total", self.name))
                    .with("limit", self.max_total_bytes)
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
    let bytes = c_str(from).ok_or_else(|| handles::null_argument(name))?;
    bytes.to_str().map(str::to_owned).map_err(|error| {
        Error::new(Kind::InvalidArgument, "text is not UTF-8").with("argument", name).because(error)
    })
}

/// Like [`text`], but null is `None`.
///
/// # Errors
/// `InvalidArgument` naming a text that is not UTF-8.
pub(crate) fn optional_text(from: *const c_char, name: &'static str) -> Result<Option<String>> {
    if from.is_null() { Ok(None) } else { text(from, name).map(Some) }
}

/// A copy of the caller's NUL-terminated text, with invalid UTF-8 replaced. Null is empty.
pub(crate) fn lossy_text(from: *const c_char) -> String {
    c_str(from).unwrap_or_default().to_string_lossy().into_owned()
}

/// A copy of the caller's NUL-terminated path, which may be any bytes.
///
/// # Errors
/// `InvalidArgument` naming a null pointer.
pub(crate) fn path(from: *const c_char, name: &'static str) -> Result<PathBuf> {
    let bytes = c_str(from).ok_or_else(|| handles::null_argument(name))?;
    Ok(PathBuf::from(OsStr::from_bytes(bytes.to_bytes())))
}

/// Converts text to a C string, replacing interior NULs.
pub(crate) fn to_c_string(text: String) -> CString {
    CString::new(text.replace('\0', "\u{fffd}")).unwrap_or_default()
}

fn c_str<'a>(from: *const c_char) -> Option<&'a CStr> {
    // SAFETY: not null, and by contract NUL-terminated and unchanged during the call. No caller keeps the borrow longer.
    (!from.is_null()).then(|| unsafe { CStr::from_ptr(from) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_slice_may_be_null() {
        assert_eq!(
            copy(distkv_slice { data: ptr::null(), len: 0 }, "value", 8).unwrap(),
            Bytes::new()
        );
        let error = copy(distkv_slice { data: ptr::null(), len: 3 }, "value", 8).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`value` len=`3`");
    }

    #[test]
    fn oversized_slice_is_rejected_unread() {
        let huge = distkv_slice { data: b"k".as_ptr(), len: usize::MAX };
        let error = copy(huge, "key", 8).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "key is too large bytes=`18446744073709551615` limit=`8`");
    }

    const KEYS: ArrayLimits = ArrayLimits {
        name: "keys",
        element_name: "key",
        max_len: 3,
        max_element_bytes: 4,
        max_total_bytes: 8,
    };

    #[test]
    fn array_copy_enforces_limits() {
        let one = distkv_slice::borrowed(b"1");
        let four = distkv_slice::borrowed(b"four");
        let empty = distkv_slice::empty();
        assert_eq!(KEYS.copy([one, empty, four].as_ptr(), 3).unwrap(), ["1", "", "four"]);
        assert_eq!(KEYS.copy([four, four].as_ptr(), 2).unwrap(), ["four", "four"]);
        let error = KEYS.copy([four, four, one].as_ptr(), 3).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "keys are too large in total limit=`8`");
        let error = KEYS.copy([one, distkv_slice::borrowed(b"fives")].as_ptr(), 2).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "key is too large bytes=`5` limit=`4` index=`1`");
    }

    #[test]
    fn an_array_may_be_null_only_if_it_is_empty() {
        assert_eq!(KEYS.copy(ptr::null(), 0).unwrap(), Vec::<Bytes>::new());
        let error = KEYS.copy(ptr::null(), 2).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`keys` count=`2`");
        let null_slice = distkv_slice { data: ptr::null(), len: 3 };
        let error = KEYS.copy([null_slice].as_ptr(), 1).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument is null argument=`key` len=`3` index=`0`");
    }

    #[test]
    fn oversized_array_is_rejected_unread() {
        let one = distkv_slice::borrowed(b"1");
        let error = KEYS.copy(&raw const one, usize::MAX).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.message(), "too many keys count=`18446744073709551615` limit=`3`");
    }

    #[test]
    fn strings_convert_in_both_directions() {
        let slice = distkv_slice_text(c"city".as_ptr());
        assert_eq!(copy(slice, "key", 8).unwrap(), "city");
        assert_eq!(distkv_slice_text(ptr::null()).len, 0);
        assert_eq!(text(c"city".as_ptr(), "zone").unwrap(), "city");
        assert_eq!(text(c"\xff".as_ptr(), "zone").unwrap_err().kind(), Kind::InvalidArgument);
        assert_eq!(optional_text(c"city".as_ptr(), "with").unwrap().as_deref(), Some("city"));
        assert_eq!(optional_text(ptr::null(), "with").unwrap(), None);
        assert!(optional_text(c"\xff".as_ptr(), "with").is_err());
        assert_eq!(path(c"/\xff".as_ptr(), "data_dir").unwrap().as_os_str().as_bytes(), b"/\xff");
        assert_eq!(to_c_string("a\0b".into()).to_str().unwrap(), "a\u{fffd}b");
    }

    #[test]
    fn owned_bytes_are_read_and_freed() {
        let bytes = handles::into_raw(distkv_bytes::new(Bytes::from_static(b"Vienna")));
        assert_eq!(distkv_bytes_len(bytes), 6);
        let view = distkv_slice { data: distkv_bytes_data(bytes), len: distkv_bytes_len(bytes) };
        assert_eq!(copy(view, "value", 8).unwrap(), "Vienna");
        distkv_bytes_free(bytes);
        distkv_bytes_free(ptr::null_mut());
        assert_eq!(distkv_bytes_len(ptr::null()), 0);
        assert!(distkv_bytes_data(ptr::null()).is_null());
    }
}
