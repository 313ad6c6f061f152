//! The calls that differ between Linux (including Android) and Apple's systems.
//!
//! Reads of `/proc` elsewhere in the core compile everywhere, and find nothing where it is missing.

use std::fs::File;
use std::time::Duration;

use rustix::io::Errno;

#[cfg(any(target_os = "linux", target_os = "android"))]
mod calls {
    use rustix::fs::{FallocateFlags, fallocate};
    use rustix::time::ClockId;

    pub(super) const BOOT_CLOCK: ClockId = ClockId::Boottime;

    pub(super) fn boot_id() -> Option<Vec<u8>> {
        // Neither file is on a disk. A time namespace shifts the clock within one boot.
        let mut id = std::fs::read("/proc/sys/kernel/random/boot_id").ok()?;
        id.extend(std::fs::read("/proc/self/timens_offsets").unwrap_or_default());
        Some(id)
    }

    pub(super) fn thread_id() -> Option<i32> {
        Some(nix::unistd::gettid().as_raw())
    }

    pub(super) fn allocate(file: &std::fs::File, size: u64) -> rustix::io::Result<()> {
        rustix::io::retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, size))
    }
}

#[cfg(target_vendor = "apple")]
mod calls {
    use rustix::time::ClockId;

    /// Unlike Linux's, Darwin's monotonic clock counts the time asleep.
    pub(super) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

    pub(super) fn boot_id() -> Option<Vec<u8>> {
        None
    }

    pub(super) fn thread_id() -> Option<i32> {
        None
    }

    /// APFS is copy-on-write, so allocating ahead would guarantee nothing.
    pub(super) fn allocate(_: &std::fs::File, _: u64) -> rustix::io::Result<()> {
        Err(rustix::io::Errno::OPNOTSUPP)
    }
}

/// The time since boot, including time in suspend.
pub(crate) fn boot_time() -> Duration {
    let time = rustix::time::clock_gettime(calls::BOOT_CLOCK);
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

/// Identifies the origin of [`boot_time`], where the system tells it.
pub(crate) fn boot_id() -> Option<u64> {
    calls::boot_id().map(|id| xxhash_rust::xxh3::xxh3_64(&id))
}

/// The number of the calling thread in `/proc`.
pub(crate) fn thread_id() -> Option<i32> {
    calls::thread_id()
}

/// The name of this machine.
pub(crate) fn host_name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// This process as `PID@HOST`.
pub(crate) fn process_name() -> String {
    format!("{}@{}", std::process::id(), host_name())
}

/// Allocates the first `size` bytes of a file, extending it if needed. False if the file system cannot do that.
pub(crate) fn allocate(file: &File, size: u64) -> std::io::Result<bool> {
    match calls::allocate(file, size) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
