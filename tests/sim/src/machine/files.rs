//! Overrides libc's file functions. Uses `unsafe`.
//!
//! `/sim/3/..` is on the disk of host 3. Other paths, and threads outside the simulation, use libc. Each
//! simulated descriptor holds a real one for `/dev/null` to reserve its number.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::atomic::{AtomicU64, Ordering};

use libc::{EAGAIN, EBADF, EIO, ENOENT, EWOULDBLOCK, mode_t, off64_t, size_t, ssize_t, timespec};
use rand::RngExt;

use super::calls::{current_thread, fail, in_simulation, real};
use super::resources::Kind;
use super::threads::{self, WaitReason};
use super::{HostId, Machine, with};

const ROOT: &str = "/sim/";
const BOOT_ID: &CStr = c"/proc/sys/kernel/random/boot_id";
/// Simulated hosts lack the paths that end like this. The real files would make a run depend on the machine.
const MISSING: [&[u8]; 3] = [b"/proc/self/timens_offsets", b"/proc/uptime", b"/schedstat"];
/// They also lack the directories with CA certificates, which each client of an object store would read.
const CERTIFICATES: [&str; 4] = ["/etc/ssl/", "/etc/pki/", "/etc/security/", "/opt/etc/ssl/"];

/// A bitmap of the simulated descriptors, so that real ones need no lookup.
static SIMULATED_FDS: [AtomicU64; 1024] = [const { AtomicU64::new(0) }; 1024];

pub(super) fn is_simulated(descriptor: c_int) -> bool {
    let at = descriptor.max(0) as usize;
    in_simulation()
        && SIMULATED_FDS
            .get(at / 64)
            .is_some_and(|bits| bits.load(Ordering::Relaxed) & (1 << (at % 64)) != 0)
}

fn set_simulated(descriptor: c_int, simulated: bool) {
    let at = descriptor as usize;
    let bits = SIMULATED_FDS.get(at / 64).expect("too many descriptors");
    match simulated {
        true => bits.fetch_or(1 << (at % 64), Ordering::Relaxed),
        false => bits.fetch_and(!(1 << (at % 64)), Ordering::Relaxed),
    };
}

/// Allocates a descriptor for a simulated resource.
pub(super) fn allocate_fd(resource: u64) -> c_int {
    let real = real!("open64": fn(*const c_char, c_int, mode_t) -> c_int);
    // SAFETY: the path is NUL-terminated.
    let descriptor = unsafe { real(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC, 0) };
    assert!(descriptor >= 0, "no more descriptors");
    register_fd(descriptor, resource)
}

fn register_fd(descriptor: c_int, resource: u64) -> c_int {
    set_simulated(descriptor, true);
    with(|machine| machine.resources.add_descriptor(descriptor, resource));
    descriptor
}

/// Converts a result to a C return value and `errno`.
pub(super) fn to_c_result<T: TryInto<i64>>(result: Result<T, c_int>) -> i64 {
    match result {
        Ok(done) => done.try_into().unwrap_or(i64::MAX),
        Err(error) => fail(error).into(),
    }
}

/// Resolves a simulated path to its host, and to an inode (`Ok`) or a path on that host's disk (`Err`).
///
/// # Safety
/// The path must be null or NUL-terminated.
pub(super) unsafe fn path(
    dir: c_int,
    path: *const c_char,
) -> Option<(HostId, Result<u64, String>)> {
    if !in_simulation() || path.is_null() {
        return None;
    }
    let path = unsafe { CStr::from_ptr(path) }.to_str().ok()?;
    if let Some(relative) = path.strip_prefix(ROOT) {
        let (host, relative) = relative.split_once('/').unwrap_or((relative, ""));
        return Some((host.parse().ok()?, Err(relative.to_owned())));
    }
    if CERTIFICATES.iter().any(|dir| path.starts_with(dir)) {
        // On the scenario's own disk, which is empty and has no faults.
        return Some((0, Err(path.trim_start_matches('/').to_owned())));
    }
    if path.starts_with('/') || !is_simulated(dir) {
        return None;
    }
    let (host, inode) = with(|machine| inode_of(machine, dir)).ok()?;
    if path.is_empty() {
        return Some((host, Ok(inode)));
    }
    let dir = with(|machine| machine.disks[host].path_of(inode))?;
    Some((host, Err(format!("{dir}/{path}"))))
}

fn kind_of(machine: &mut Machine, descriptor: c_int) -> Option<&mut Kind> {
    machine.resources.by_descriptor(descriptor).map(|resource| &mut resource.kind)
}

pub(super) fn inode_of(machine: &mut Machine, descriptor: c_int) -> Result<(HostId, u64), c_int> {
    let resource = machine.resources.by_descriptor(descriptor).ok_or(EBADF)?;
    let Kind::File { inode, .. } = resource.kind else { return Err(EBADF) };
    Ok((resource.host, inode))
}

fn open_simulated(host: HostId, path: &str, flags: c_int) -> Result<c_int, c_int> {
    let resource = with(|machine| {
        let disk = &mut machine.disks[host];
        let inode = match disk.find(path) {
            Err(ENOENT) if flags & libc::O_CREAT != 0 => disk.create_file(path)?,
            found => found?,
        };
        if flags & libc::O_TRUNC != 0 {
            disk.set_length(inode, 0)?;
        }
        Ok::<_, c_int>(machine.resources.add(host, Kind::File { inode, at: 0, locked: false }))
    })?;
    Ok(allocate_fd(resource))
}

/// Opens an in-memory file with the boot id of this thread's host. Disk faults do not affect it.
fn open_boot_id() -> c_int {
    let text = with(|machine| machine.hosts[thread_host(machine)].boot_id());
    let descriptor = unsafe { libc::memfd_create(c"boot_id".as_ptr(), libc::MFD_CLOEXEC) };
    let written = unsafe { pwrite64(descriptor, text.as_ptr().cast(), text.len(), 0) };
    assert_eq!(written, text.len() as ssize_t, "the boot id cannot be stored");
    descriptor
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn open64(name: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    if in_simulation() && !name.is_null() {
        match unsafe { CStr::from_ptr(name) } {
            name if name == BOOT_ID => return open_boot_id(),
            name if MISSING.iter().any(|end| name.to_bytes().ends_with(end)) => {
                return fail(ENOENT);
            }
            _ => {}
        }
    }
    match unsafe { path(-1, name) } {
        Some((host, Err(path))) => to_c_result(open_simulated(host, &path, flags)) as c_int,
        _ => unsafe {
            real!("open64": fn(*const c_char, c_int, mode_t) -> c_int)(name, flags, mode)
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat64(
    dir: c_int,
    name: *const c_char,
    flags: c_int,
    mode: mode_t,
) -> c_int {
    match unsafe { path(dir, name) } {
        Some((host, Err(path))) => to_c_result(open_simulated(host, &path, flags)) as c_int,
        _ => unsafe {
            let real = real!("openat64": fn(c_int, *const c_char, c_int, mode_t) -> c_int);
            real(dir, name, flags, mode)
        },
    }
}

/// Closes the real descriptors of resources that were already removed.
pub(super) fn release_fds(descriptors: Vec<c_int>) {
    for descriptor in descriptors {
        set_simulated(descriptor, false);
        unsafe { real!("close": fn(c_int) -> c_int)(descriptor) };
    }
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn close(descriptor: c_int) -> c_int {
    if is_simulated(descriptor) {
        set_simulated(descriptor, false);
        with(|machine| {
            let at = inode_of(machine, descriptor);
            machine.close(descriptor);
            if let Ok((host, _)) = at {
                let open = machine.resources.open_files(host);
                machine.disks[host].sweep(&open);
            }
        });
    }
    unsafe { real!("close": fn(c_int) -> c_int)(descriptor) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl(descriptor: c_int, command: c_int, argument: usize) -> c_int {
    let done =
        unsafe { real!("fcntl": fn(c_int, c_int, usize) -> c_int)(descriptor, command, argument) };
    let copies = command == libc::F_DUPFD_CLOEXEC || command == libc::F_DUPFD;
    if copies && done >= 0 && is_simulated(descriptor) {
        let resource =
            with(|machine| machine.resources.id_of(descriptor)).expect("the descriptor is open");
        return register_fd(done, resource);
    }
    done
}

/// Reads or writes at `position`, or else at the descriptor's offset.
fn transfer(
    descriptor: c_int,
    position: Option<u64>,
    action: impl FnOnce(&mut super::Disk, u64, u64) -> Result<usize, c_int>,
) -> Result<usize, c_int> {
    with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        let offset = match kind_of(machine, descriptor) {
            Some(Kind::File { at, .. }) => *at,
            _ => 0,
        };
        let done = action(&mut machine.disks[host], inode, position.unwrap_or(offset))?;
        if position.is_none()
            && let Some(Kind::File { at, .. }) = kind_of(machine, descriptor)
        {
            *at += done as u64;
        }
        Ok(done)
    })
}

fn read_file(descriptor: c_int, buffer: &mut [u8], position: Option<u64>) -> Result<usize, c_int> {
    with(|machine| {
        let (host, _) = inode_of(machine, descriptor)?;
        let failing = machine.disks[host].faults.failing_reads;
        match failing > 0 && machine.random.random_range(0..1000) < failing {
            true => Err(EIO),
            false => Ok(()),
        }
    })?;
    transfer(descriptor, position, |disk, inode, at| disk.read(inode, buffer, at))
}

fn write_file(descriptor: c_int, bytes: &[u8], position: Option<u64>) -> Result<usize, c_int> {
    with(|machine| machine.trace_event(bytes));
    transfer(descriptor, position, |disk, inode, at| disk.write(inode, bytes, at))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(descriptor: c_int, buffer: *mut c_void, length: size_t) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("read": fn(c_int, *mut c_void, size_t) -> ssize_t);
        return unsafe { real(descriptor, buffer, length) };
    }
    // SAFETY: the caller passes `length` writable bytes.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    let resource = with(|machine| machine.resources.id_of(descriptor));
    let event = with(|machine| match kind_of(machine, descriptor) {
        Some(Kind::Event(count)) => Some(std::mem::take(count)),
        _ => None,
    });
    match event {
        Some(0) => fail(EAGAIN) as ssize_t,
        Some(count) => {
            buffer[..8].copy_from_slice(&count.to_ne_bytes());
            8
        }
        None if with(|machine| machine.resources.socket(resource.unwrap_or(0)).is_some()) => {
            to_c_result(with(|machine| machine.receive(resource.unwrap_or(0), buffer))) as ssize_t
        }
        None => to_c_result(read_file(descriptor, buffer, None)) as ssize_t,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(descriptor: c_int, bytes: *const c_void, length: size_t) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("write": fn(c_int, *const c_void, size_t) -> ssize_t);
        return unsafe { real(descriptor, bytes, length) };
    }
    // SAFETY: the caller passes `length` readable bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    let Some(resource) = with(|machine| machine.resources.id_of(descriptor)) else {
        return fail(EBADF) as ssize_t;
    };
    let event =
        with(|machine| match machine.resources.get(resource).map(|resource| &mut resource.kind) {
            Some(Kind::Event(count)) => {
                *count += 1;
                machine.notify(resource);
                true
            }
            _ => false,
        });
    if event {
        return 8;
    }
    if with(|machine| machine.resources.socket(resource).is_some()) {
        return to_c_result(with(|machine| machine.send(resource, bytes))) as ssize_t;
    }
    to_c_result(write_file(descriptor, bytes, None)) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(
    descriptor: c_int,
    buffer: *mut c_void,
    length: size_t,
    at: off64_t,
) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("pread64": fn(c_int, *mut c_void, size_t, off64_t) -> ssize_t);
        return unsafe { real(descriptor, buffer, length, at) };
    }
    // SAFETY: the caller passes `length` writable bytes.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    to_c_result(read_file(descriptor, buffer, Some(at as u64))) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    descriptor: c_int,
    bytes: *const c_void,
    length: size_t,
    at: off64_t,
) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("pwrite64": fn(c_int, *const c_void, size_t, off64_t) -> ssize_t);
        return unsafe { real(descriptor, bytes, length, at) };
    }
    // SAFETY: the caller passes `length` readable bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    to_c_result(write_file(descriptor, bytes, Some(at as u64))) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn lseek64(descriptor: c_int, to: off64_t, from: c_int) -> off64_t {
    if !is_simulated(descriptor) {
        return unsafe {
            real!("lseek64": fn(c_int, off64_t, c_int) -> off64_t)(descriptor, to, from)
        };
    }
    to_c_result(with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        let size = machine.disks[host].metadata(inode).size;
        match kind_of(machine, descriptor) {
            Some(Kind::File { at, .. }) => {
                let base = match from {
                    libc::SEEK_SET => 0,
                    libc::SEEK_CUR => *at,
                    _ => size,
                };
                *at = base.saturating_add_signed(to);
                Ok(*at)
            }
            _ => Err(EBADF),
        }
    }))
}

fn sync(descriptor: c_int) -> Result<c_int, c_int> {
    /// How often a hung sync checks whether the fault has ended, in nanoseconds.
    const RECHECK: u64 = 100_000_000;
    loop {
        let (until, hung) = with(|machine| {
            let (host, _) = inode_of(machine, descriptor)?;
            let faults = machine.disks[host].faults.clone();
            let latency = if faults.hung { RECHECK } else { machine.draw(&faults.sync) };
            Ok::<_, c_int>((machine.now + latency, faults.hung))
        })?;
        threads::wait(WaitReason::Time, Some(until));
        if !hung {
            break;
        }
    }
    with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        machine.disks[host].sync(inode, &mut machine.random).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(descriptor: c_int) -> c_int {
    match is_simulated(descriptor) {
        true => to_c_result(sync(descriptor)) as c_int,
        false => unsafe { real!("fsync": fn(c_int) -> c_int)(descriptor) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(descriptor: c_int) -> c_int {
    match is_simulated(descriptor) {
        true => to_c_result(sync(descriptor)) as c_int,
        false => unsafe { real!("fdatasync": fn(c_int) -> c_int)(descriptor) },
    }
}

fn grow(descriptor: c_int, size: off64_t) -> Result<c_int, c_int> {
    with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        machine.disks[host].grow(inode, size as u64).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate64(
    descriptor: c_int,
    mode: c_int,
    at: off64_t,
    length: off64_t,
) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("fallocate64": fn(c_int, c_int, off64_t, off64_t) -> c_int);
        return unsafe { real(descriptor, mode, at, length) };
    }
    to_c_result(grow(descriptor, at + length)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(descriptor: c_int, length: off64_t) -> c_int {
    if !is_simulated(descriptor) {
        return unsafe { real!("ftruncate64": fn(c_int, off64_t) -> c_int)(descriptor, length) };
    }
    to_c_result(with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        machine.disks[host].set_length(inode, length as u64).map(|()| 0)
    })) as c_int
}

/// Simulated files have no permissions. The real call would change those of `/dev/null`.
#[unsafe(no_mangle)]
unsafe extern "C" fn fchmod(descriptor: c_int, mode: mode_t) -> c_int {
    match is_simulated(descriptor) {
        true => 0,
        false => unsafe { real!("fchmod": fn(c_int, mode_t) -> c_int)(descriptor, mode) },
    }
}

/// They have no times either.
#[unsafe(no_mangle)]
unsafe extern "C" fn futimens(descriptor: c_int, times: *const timespec) -> c_int {
    match is_simulated(descriptor) {
        true => 0,
        false => unsafe {
            real!("futimens": fn(c_int, *const timespec) -> c_int)(descriptor, times)
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn flock(descriptor: c_int, operation: c_int) -> c_int {
    if !is_simulated(descriptor) {
        return unsafe { real!("flock": fn(c_int, c_int) -> c_int)(descriptor, operation) };
    }
    to_c_result(with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        let locks = operation & libc::LOCK_UN == 0;
        if locks && machine.resources.is_locked(host, inode) {
            return Err(EWOULDBLOCK);
        }
        if let Some(Kind::File { locked, .. }) = kind_of(machine, descriptor) {
            *locked = locks;
        }
        Ok(0)
    })) as c_int
}

pub(super) fn thread_host(machine: &Machine) -> HostId {
    machine.threads.host(current_thread())
}
