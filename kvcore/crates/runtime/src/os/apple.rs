//! Calls to Apple's C library that have no safe wrapper among our dependencies. Uses `unsafe`.

/// A UUID that changes with each boot.
pub(super) fn boot_id() -> Option<Vec<u8>> {
    let mut id = [0_u8; 64];
    let name = c"kern.bootsessionuuid".as_ptr();
    let mut length = id.len();
    // SAFETY: the call writes at most `length` bytes, and sets nothing without a new value.
    let status = unsafe {
        libc::sysctlbyname(name, id.as_mut_ptr().cast(), &raw mut length, std::ptr::null_mut(), 0)
    };
    (status == 0 && id != [0; 64]).then(|| id.to_vec())
}

/// The UUID of the hardware.
#[cfg(target_os = "macos")]
pub(super) fn machine_id() -> Option<Vec<u8>> {
    let mut id = [0_u8; 16];
    let timeout = libc::timespec { tv_sec: 1, tv_nsec: 0 };
    // SAFETY: the call writes a UUID, which has 16 bytes.
    let status = unsafe { libc::gethostuuid(id.as_mut_ptr(), &raw const timeout) };
    (status == 0).then(|| id.to_vec())
}
