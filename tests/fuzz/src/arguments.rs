//! Generates the non-handle arguments of C ABI calls.

use std::ffi::{CStr, CString, c_void};
use std::ptr;
use std::sync::OnceLock;

use distkv_abi::bytes::distkv_slice;
use distkv_abi::update::{distkv_change, distkv_update, distkv_update_put};
use kvcore::api::limits::{READ_KEYS, VALUE_BYTES};

use crate::Input;

/// Malformed addresses, and loopback addresses without a listener.
const ADDRESSES: [&CStr; 10] = [
    c"127.0.0.1:0",
    c"127.0.0.1:1",
    c"[::1]:1",
    c"127.0.0.1:1,127.0.0.1:2",
    c"127.0.0.1:99999",
    c"localhost",
    c"",
    c",",
    c":",
    c"\xFF",
];

/// Picks from a fixed list, because an address built from the input might reach a real host.
pub fn address(input: &mut Input<'_>) -> CString {
    let at = usize::from(input.byte()) % ADDRESSES.len();
    ADDRESSES.get(at).copied().unwrap_or_default().to_owned()
}

/// An arbitrary string, or `None`.
pub fn text(input: &mut Input<'_>) -> Option<CString> {
    let bytes = input.bytes();
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    (!bytes.is_empty()).then(|| CString::new(text).unwrap())
}

/// Input bytes, a null pointer with any length, or a buffer whose length is either valid or above every limit.
pub fn slice(input: &mut Input<'_>) -> distkv_slice {
    static LARGE: OnceLock<Vec<u8>> = OnceLock::new();
    let large = LARGE.get_or_init(|| vec![0; VALUE_BYTES + 1]);
    match input.byte() {
        0 => distkv_slice { data: ptr::null(), len: input.number() as usize },
        1 => distkv_slice { data: large.as_ptr(), len: input.number() as usize },
        _ => {
            let bytes = input.bytes();
            distkv_slice { data: bytes.as_ptr(), len: bytes.len() }
        }
    }
}

/// An array of keys.
pub struct Keys {
    keys: Vec<distkv_slice>,
    /// The count passed to the ABI: the real one, or one above the limit.
    pub count: usize,
}

impl Keys {
    pub fn new(input: &mut Input<'_>) -> Keys {
        let keys: Vec<distkv_slice> = (0..input.byte() % 8).map(|_| slice(input)).collect();
        let oversized = Some(input.number() as usize).filter(|count| *count > READ_KEYS);
        let count = oversized.unwrap_or(keys.len());
        Keys { keys, count }
    }

    /// A pointer to the array; null if it is empty.
    pub fn first(&self) -> *const distkv_slice {
        self.keys.first().map_or(ptr::null(), |first| first)
    }
}

/// An update callback that sets a valid value, an invalid value or none; or null.
pub fn change(input: &mut Input<'_>) -> distkv_change {
    match input.byte() % 4 {
        0 => None,
        1 => Some(put_nothing),
        2 => Some(put_invalid),
        _ => Some(put_same),
    }
}

extern "C" fn put_nothing(_: *mut distkv_update, _: bool, _: distkv_slice, _: *mut c_void) {}

extern "C" fn put_same(update: *mut distkv_update, _: bool, value: distkv_slice, _: *mut c_void) {
    distkv_update_put(ptr::null_mut(), value);
    distkv_update_put(update, value);
}

extern "C" fn put_invalid(update: *mut distkv_update, _: bool, _: distkv_slice, _: *mut c_void) {
    distkv_update_put(update, distkv_slice { data: ptr::null(), len: usize::MAX });
}

pub extern "C" fn noop_callback(_: *mut c_void) {}
