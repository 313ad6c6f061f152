//! The calls that differ between Linux (including Android) and Apple's systems.
//!
//! Reads of `/proc` elsewhere in the core compile everywhere, and find nothing where it is missing.

use std::fs::File;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::Errno;

#[cfg(any(target_os = "linux", target_os = "android"))]
mod calls {
    use rustix::fs::{FallocateFlags, OFlags, PROC_SUPER_MAGIC, fallocate, fstatfs};
    use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
    use rustix::time::ClockId;

    pub(super) const BOOT_CLOCK: ClockId = ClockId::Boottime;

    pub(super) fn boot_id() -> Option<Vec<u8>> {
        std::fs::read("/proc/sys/kernel/random/boot_id").ok()
    }

    pub(super) fn thread_id() -> Option<i32> {
        Some(nix::unistd::gettid().as_raw())
    }

    pub(super) const SEARCH: OFlags = OFlags::PATH;

    pub(super) fn is_proc(directory: &std::os::fd::OwnedFd) -> bool {
        fstatfs(directory).is_ok_and(|found| found.f_type == PROC_SUPER_MAGIC)
    }

    pub(super) fn allocate(file: &std::fs::File, size: u64) -> rustix::io::Result<()> {
        rustix::io::retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, size))
    }

    pub(super) fn query_sockets(request: &[u8], reply: &mut [u8]) -> rustix::io::Result<usize> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let protocol = Some(net::netlink::SOCK_DIAG);
        let socket = net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, protocol)?;
        // The kernel queues its reply before this returns.
        net::send(&socket, request, SendFlags::empty())?;
        let (length, _) = net::recv(&socket, reply, RecvFlags::empty())?;
        Ok(length)
    }
}

#[cfg(target_vendor = "apple")]
mod calls {
    use rustix::time::ClockId;

    /// Unlike Linux's, Darwin's monotonic clock counts the time asleep.
    pub(super) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

    pub(super) fn boot_id() -> Option<Vec<u8>> {
        crate::os::apple::boot_id()
    }

    pub(super) fn thread_id() -> Option<i32> {
        None
    }

    pub(super) const SEARCH: rustix::fs::OFlags = rustix::fs::OFlags::RDONLY;

    pub(super) fn is_proc(_: &std::os::fd::OwnedFd) -> bool {
        false
    }

    /// APFS is copy-on-write, so allocating ahead would guarantee nothing.
    pub(super) fn allocate(_: &std::fs::File, _: u64) -> rustix::io::Result<()> {
        Err(rustix::io::Errno::OPNOTSUPP)
    }

    pub(super) fn query_sockets(_: &[u8], _: &mut [u8]) -> rustix::io::Result<usize> {
        Err(rustix::io::Errno::OPNOTSUPP)
    }
}

/// The time since boot, including time in suspend.
pub fn boot_time() -> Duration {
    let time = rustix::time::clock_gettime(calls::BOOT_CLOCK);
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

/// Identifies the origin of [`boot_time`], if available.
pub fn boot_id() -> Option<u64> {
    // Neither file is on a disk. A time namespace shifts the clock within one boot.
    let mut id = calls::boot_id()?;
    id.extend(std::fs::read("/proc/self/timens_offsets").unwrap_or_default());
    Some(xxhash_rust::xxh3::xxh3_64(&id))
}

/// Identifies the running kernel, which the containers of one machine share.
pub fn kernel_id() -> Option<u64> {
    calls::boot_id().map(|id| xxhash_rust::xxh3::xxh3_64(&id))
}

/// The number of the calling thread in `/proc`.
pub fn thread_id() -> Option<i32> {
    calls::thread_id()
}

/// Sends a `sock_diag(7)` request for one socket, and returns how much of `reply` the answer fills. Does not block.
pub fn query_socket_diagnostics(request: &[u8], reply: &mut [u8]) -> std::io::Result<usize> {
    Ok(calls::query_sockets(request, reply)?)
}

/// The flags that open a directory only to look up names in it.
pub(super) const SEARCH: OFlags = calls::SEARCH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Whether a directory belongs to `/proc`.
pub(super) fn is_proc(directory: &std::os::fd::OwnedFd) -> bool {
    calls::is_proc(directory)
}

/// Gives a name to the threads that `spawn` starts without naming them. On Linux, they inherit the calling thread's.
pub fn name_new_threads(name: &str, spawn: impl FnOnce()) {
    const NAME: &str = "/proc/thread-self/comm";
    let Ok(own) = std::fs::read(NAME) else { return spawn() };
    std::fs::write(NAME, name).unwrap_or(());
    spawn();
    std::fs::write(NAME, own.strip_suffix(b"\n").unwrap_or(&own)).unwrap_or(());
}

/// The name of this machine.
pub fn host_name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// Identifies this machine by its host name, except on macOS, where the name can change with the network.
pub fn machine_id() -> Vec<u8> {
    #[cfg(target_os = "macos")]
    if let Some(id) = super::apple::machine_id() {
        return id;
    }
    host_name().into_bytes()
}

/// This process as `PID@HOST`.
pub fn process_name() -> String {
    format!("{}@{}", std::process::id(), host_name())
}

/// Allocates the first `size` bytes of a file, extending it if needed. False if the file system cannot do that.
pub fn allocate(file: &File, size: u64) -> std::io::Result<bool> {
    match calls::allocate(file, size) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
