//! Overrides libc's file functions. Uses `unsafe`.
//!
//! `/sim/3/..` is on the disk of host 3. Other paths, and threads outside the simulation, use libc. Each
//! simulated descriptor holds a real one for `/dev/null` to reserve its number.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::atomic::{AtomicU64, Ordering};

use libc::{EAGAIN, EBADF, EIO, ENOENT, EWOULDBLOCK, mode_t, off64_t, size_t, ssize_t};
use rand::RngExt;

use super::calls::{fail, is_inside, me, real};
use super::things::Kind;
use super::threads::{self, Reason};
use super::{HostId, Machine, with};

const ROOT: &str = "/sim/";
const BOOT_ID: &CStr = c"/proc/sys/kernel/random/boot_id";
/// Simulated hosts lack the paths that end like this. The real files would make a run depend on the machine.
const MISSING: [&[u8]; 3] = [b"/proc/self/timens_offsets", b"/proc/uptime", b"/schedstat"];

/// Which descriptors are the machine's, a bit each, so that no other one has to be looked up.
static OURS: [AtomicU64; 1024] = [const { AtomicU64::new(0) }; 1024];

/// Whether a descriptor is the machine's.
pub(super) fn is_ours(descriptor: c_int) -> bool {
    let at = descriptor.max(0) as usize;
    is_inside()
        && OURS
            .get(at / 64)
            .is_some_and(|bits| bits.load(Ordering::Relaxed) & (1 << (at % 64)) != 0)
}

fn mark(descriptor: c_int, ours: bool) {
    let at = descriptor as usize;
    let bits = OURS.get(at / 64).expect("fewer descriptors");
    match ours {
        true => bits.fetch_or(1 << (at % 64), Ordering::Relaxed),
        false => bits.fetch_and(!(1 << (at % 64)), Ordering::Relaxed),
    };
}

/// A descriptor for something of the machine's.
pub(super) fn describe(thing: u64) -> c_int {
    let real = real!("open64": fn(*const c_char, c_int, mode_t) -> c_int);
    // SAFETY: the path ends with a zero.
    let descriptor = unsafe { real(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC, 0) };
    assert!(descriptor >= 0, "no more descriptors");
    name(descriptor, thing)
}

fn name(descriptor: c_int, thing: u64) -> c_int {
    mark(descriptor, true);
    with(|machine| machine.things.name(descriptor, thing));
    descriptor
}

/// C's way to say how something went.
pub(super) fn answer<T: TryInto<i64>>(result: Result<T, c_int>) -> i64 {
    match result {
        Ok(done) => done.try_into().unwrap_or(i64::MAX),
        Err(error) => fail(error).into(),
    }
}

/// Where a path of the machine's leads: which disk, and where on it.
///
/// # Safety
/// The path ends with a zero.
pub(super) unsafe fn path(
    folder: c_int,
    path: *const c_char,
) -> Option<(HostId, Result<u64, String>)> {
    if !is_inside() || path.is_null() {
        return None;
    }
    let path = unsafe { CStr::from_ptr(path) }.to_str().ok()?;
    if let Some(inside) = path.strip_prefix(ROOT) {
        let (host, inside) = inside.split_once('/').unwrap_or((inside, ""));
        return Some((host.parse().ok()?, Err(inside.to_owned())));
    }
    if path.starts_with('/') || !is_ours(folder) {
        return None;
    }
    let (host, node) = with(|machine| node_at(machine, folder)).ok()?;
    if path.is_empty() {
        return Some((host, Ok(node)));
    }
    let folder = with(|machine| machine.disks[host].path_of(node))?;
    Some((host, Err(format!("{folder}/{path}"))))
}

pub(super) fn node_at(machine: &mut Machine, descriptor: c_int) -> Result<(HostId, u64), c_int> {
    match machine.things.at(descriptor) {
        Some(thing) => match thing.kind {
            Kind::File { node, .. } => Ok((thing.host, node)),
            _ => Err(EBADF),
        },
        None => Err(EBADF),
    }
}

fn open_inside(host: HostId, path: &str, flags: c_int) -> Result<c_int, c_int> {
    let thing = with(|machine| {
        let disk = &mut machine.disks[host];
        let node = match disk.find(path) {
            Err(ENOENT) if flags & libc::O_CREAT != 0 => disk.make_file(path)?,
            found => found?,
        };
        if flags & libc::O_TRUNC != 0 {
            disk.set_length(node, 0)?;
        }
        Ok::<_, c_int>(machine.things.add(host, Kind::File { node, at: 0, locked: false }))
    })?;
    Ok(describe(thing))
}

/// Opens an in-memory file with the boot id of this thread's host. Disk faults do not affect it.
fn open_boot_id() -> c_int {
    let text = with(|machine| machine.hosts[here(machine)].boot_id());
    let descriptor = unsafe { libc::memfd_create(c"boot_id".as_ptr(), libc::MFD_CLOEXEC) };
    let written = unsafe { pwrite64(descriptor, text.as_ptr().cast(), text.len(), 0) };
    assert_eq!(written, text.len() as ssize_t, "the boot id cannot be stored");
    descriptor
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn open64(name: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    if is_inside() && !name.is_null() {
        match unsafe { CStr::from_ptr(name) } {
            name if name == BOOT_ID => return open_boot_id(),
            name if MISSING.iter().any(|end| name.to_bytes().ends_with(end)) => {
                return fail(ENOENT);
            }
            _ => {}
        }
    }
    match unsafe { path(-1, name) } {
        Some((host, Err(path))) => answer(open_inside(host, &path, flags)) as c_int,
        _ => unsafe {
            real!("open64": fn(*const c_char, c_int, mode_t) -> c_int)(name, flags, mode)
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat64(
    folder: c_int,
    name: *const c_char,
    flags: c_int,
    mode: mode_t,
) -> c_int {
    match unsafe { path(folder, name) } {
        Some((host, Err(path))) => answer(open_inside(host, &path, flags)) as c_int,
        _ => unsafe {
            let real = real!("openat64": fn(c_int, *const c_char, c_int, mode_t) -> c_int);
            real(folder, name, flags, mode)
        },
    }
}

/// Gives back descriptors of what is gone already.
pub(super) fn give_back(descriptors: Vec<c_int>) {
    for descriptor in descriptors {
        mark(descriptor, false);
        unsafe { real!("close": fn(c_int) -> c_int)(descriptor) };
    }
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn close(descriptor: c_int) -> c_int {
    if is_ours(descriptor) {
        mark(descriptor, false);
        with(|machine| {
            let at = node_at(machine, descriptor);
            machine.close(descriptor);
            if let Ok((host, _)) = at {
                let open = machine.things.open_files(host);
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
    if copies && done >= 0 && is_ours(descriptor) {
        let thing = with(|machine| machine.things.of(descriptor)).expect("it is open");
        return name(done, thing);
    }
    done
}

/// Reads or writes at a place, or at the descriptor's own.
fn transfer(
    descriptor: c_int,
    place: Option<u64>,
    act: impl FnOnce(&mut super::Disk, u64, u64) -> Result<usize, c_int>,
) -> Result<usize, c_int> {
    with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        let own = match machine.things.at(descriptor).map(|thing| &thing.kind) {
            Some(Kind::File { at, .. }) => *at,
            _ => 0,
        };
        let done = act(&mut machine.disks[host], node, place.unwrap_or(own))?;
        if place.is_none()
            && let Some(Kind::File { at, .. }) =
                machine.things.at(descriptor).map(|thing| &mut thing.kind)
        {
            *at += done as u64;
        }
        Ok(done)
    })
}

fn read_file(descriptor: c_int, buffer: &mut [u8], place: Option<u64>) -> Result<usize, c_int> {
    with(|machine| {
        let (host, _) = node_at(machine, descriptor)?;
        let failing = machine.disks[host].faults.failing_reads;
        match failing > 0 && machine.random.random_range(0..1000) < failing {
            true => Err(EIO),
            false => Ok(()),
        }
    })?;
    transfer(descriptor, place, |disk, node, at| disk.read(node, buffer, at))
}

fn write_file(descriptor: c_int, bytes: &[u8], place: Option<u64>) -> Result<usize, c_int> {
    with(|machine| machine.note(bytes));
    transfer(descriptor, place, |disk, node, at| disk.write(node, bytes, at))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(descriptor: c_int, buffer: *mut c_void, length: size_t) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("read": fn(c_int, *mut c_void, size_t) -> ssize_t);
        return unsafe { real(descriptor, buffer, length) };
    }
    // SAFETY: the caller has so much room.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    let thing = with(|machine| machine.things.of(descriptor));
    let event = with(|machine| match machine.things.at(descriptor).map(|thing| &mut thing.kind) {
        Some(Kind::Event(count)) => Some(std::mem::take(count)),
        _ => None,
    });
    match event {
        Some(0) => fail(EAGAIN) as ssize_t,
        Some(count) => {
            buffer[..8].copy_from_slice(&count.to_ne_bytes());
            8
        }
        None if with(|machine| machine.things.socket(thing.unwrap_or(0)).is_some()) => {
            answer(with(|machine| machine.receive(thing.unwrap_or(0), buffer))) as ssize_t
        }
        None => answer(read_file(descriptor, buffer, None)) as ssize_t,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(descriptor: c_int, bytes: *const c_void, length: size_t) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("write": fn(c_int, *const c_void, size_t) -> ssize_t);
        return unsafe { real(descriptor, bytes, length) };
    }
    // SAFETY: the caller has so many bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    let Some(thing) = with(|machine| machine.things.of(descriptor)) else {
        return fail(EBADF) as ssize_t;
    };
    let event = with(|machine| match machine.things.get(thing).map(|thing| &mut thing.kind) {
        Some(Kind::Event(count)) => {
            *count += 1;
            machine.tell(thing);
            true
        }
        _ => false,
    });
    if event {
        return 8;
    }
    if with(|machine| machine.things.socket(thing).is_some()) {
        return answer(with(|machine| machine.send(thing, bytes))) as ssize_t;
    }
    answer(write_file(descriptor, bytes, None)) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(
    descriptor: c_int,
    buffer: *mut c_void,
    length: size_t,
    at: off64_t,
) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("pread64": fn(c_int, *mut c_void, size_t, off64_t) -> ssize_t);
        return unsafe { real(descriptor, buffer, length, at) };
    }
    // SAFETY: the caller has so much room.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    answer(read_file(descriptor, buffer, Some(at as u64))) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    descriptor: c_int,
    bytes: *const c_void,
    length: size_t,
    at: off64_t,
) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("pwrite64": fn(c_int, *const c_void, size_t, off64_t) -> ssize_t);
        return unsafe { real(descriptor, bytes, length, at) };
    }
    // SAFETY: the caller has so many bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    answer(write_file(descriptor, bytes, Some(at as u64))) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn lseek64(descriptor: c_int, to: off64_t, from: c_int) -> off64_t {
    if !is_ours(descriptor) {
        return unsafe {
            real!("lseek64": fn(c_int, off64_t, c_int) -> off64_t)(descriptor, to, from)
        };
    }
    answer(with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        let size = machine.disks[host].facts(node).size;
        match machine.things.at(descriptor).map(|thing| &mut thing.kind) {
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
            let (host, _) = node_at(machine, descriptor)?;
            let faults = machine.disks[host].faults.clone();
            let takes = if faults.hung { RECHECK } else { machine.draw(&faults.sync) };
            Ok::<_, c_int>((machine.now + takes, faults.hung))
        })?;
        threads::wait(Reason::Time, Some(until));
        if !hung {
            break;
        }
    }
    with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        let Machine { disks, random, .. } = machine;
        disks[host].sync(node, random).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(descriptor: c_int) -> c_int {
    match is_ours(descriptor) {
        true => answer(sync(descriptor)) as c_int,
        false => unsafe { real!("fsync": fn(c_int) -> c_int)(descriptor) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(descriptor: c_int) -> c_int {
    match is_ours(descriptor) {
        true => answer(sync(descriptor)) as c_int,
        false => unsafe { real!("fdatasync": fn(c_int) -> c_int)(descriptor) },
    }
}

fn grow(descriptor: c_int, size: off64_t) -> Result<c_int, c_int> {
    with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        machine.disks[host].grow(node, size as u64).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate64(
    descriptor: c_int,
    mode: c_int,
    at: off64_t,
    length: off64_t,
) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("fallocate64": fn(c_int, c_int, off64_t, off64_t) -> c_int);
        return unsafe { real(descriptor, mode, at, length) };
    }
    answer(grow(descriptor, at + length)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(descriptor: c_int, length: off64_t) -> c_int {
    if !is_ours(descriptor) {
        return unsafe { real!("ftruncate64": fn(c_int, off64_t) -> c_int)(descriptor, length) };
    }
    answer(with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        machine.disks[host].set_length(node, length as u64).map(|()| 0)
    })) as c_int
}

/// Simulated files have no permissions. The real call would change those of `/dev/null`.
#[unsafe(no_mangle)]
unsafe extern "C" fn fchmod(descriptor: c_int, mode: mode_t) -> c_int {
    match is_ours(descriptor) {
        true => 0,
        false => unsafe { real!("fchmod": fn(c_int, mode_t) -> c_int)(descriptor, mode) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn flock(descriptor: c_int, operation: c_int) -> c_int {
    if !is_ours(descriptor) {
        return unsafe { real!("flock": fn(c_int, c_int) -> c_int)(descriptor, operation) };
    }
    answer(with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        let locks = operation & libc::LOCK_UN == 0;
        if locks && machine.things.is_locked(host, node) {
            return Err(EWOULDBLOCK);
        }
        if let Some(Kind::File { locked, .. }) =
            machine.things.at(descriptor).map(|thing| &mut thing.kind)
        {
            *locked = locks;
        }
        Ok(0)
    })) as c_int
}

/// A thread's host, for what it opens.
pub(super) fn here(machine: &Machine) -> HostId {
    machine.threads.host(me())
}
