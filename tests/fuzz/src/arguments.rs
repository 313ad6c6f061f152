//! Generates the non-handle arguments of C ABI calls.

use std::ffi::{CStr, CString, c_void};
use std::ptr;
use std::sync::OnceLock;

use distkv_abi::bytes::distkv_slice;
use distkv_abi::update::{distkv_change, distkv_update, distkv_update_put};
use kvcore::api::limits::{READ_KEYS, VALUE_BYTES};

use crate::Input;

/// Where a node may listen or somebody may be dialed: in this machine, and nobody is there.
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

/// An address, or what looks like one. Never one of the input's own: it might be somebody's.
pub fn address(input: &mut Input<'_>) -> CString {
    let at = usize::from(input.byte()) % ADDRESSES.len();
    ADDRESSES.get(at).copied().unwrap_or_default().to_owned()
}

/// Any text, or none.
pub fn text(input: &mut Input<'_>) -> Option<CString> {
    let bytes = input.bytes();
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    (!bytes.is_empty()).then(|| CString::new(text).unwrap())
}

/// Bytes of the input; or a length without any, or one of any size, which is there or too large to be looked at.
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
    /// How many there are said to be: as many as there are, or too many to be looked at.
    pub count: usize,
}

impl Keys {
    pub fn new(input: &mut Input<'_>) -> Keys {
        let keys: Vec<distkv_slice> = (0..input.byte() % 8).map(|_| slice(input)).collect();
        let absurd = Some(input.number() as usize).filter(|count| *count > READ_KEYS);
        let count = absurd.unwrap_or(keys.len());
        Keys { keys, count }
    }

    /// The first one; null if there is none.
    pub fn first(&self) -> *const distkv_slice {
        self.keys.first().map_or(ptr::null(), |first| first)
    }
}

/// A function for an update: one that makes a value, one that makes none, or none.
pub fn change(input: &mut Input<'_>) -> distkv_change {
    match input.byte() % 4 {
        0 => None,
        1 => Some(leave),
        2 => Some(make_nonsense),
        _ => Some(repeat),
    }
}

extern "C" fn leave(_: *mut distkv_update, _: bool, _: distkv_slice, _: *mut c_void) {}

extern "C" fn repeat(update: *mut distkv_update, _: bool, value: distkv_slice, _: *mut c_void) {
    distkv_update_put(ptr::null_mut(), value);
    distkv_update_put(update, value);
}

extern "C" fn make_nonsense(update: *mut distkv_update, _: bool, _: distkv_slice, _: *mut c_void) {
    distkv_update_put(update, distkv_slice { data: ptr::null(), len: usize::MAX });
}

/// A callback that has nothing to do.
pub extern "C" fn count_call(_: *mut c_void) {}
