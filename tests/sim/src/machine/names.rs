//! Overrides libc's path, directory and file metadata functions. Uses `unsafe`.

use std::collections::BTreeSet;
use std::ffi::{c_char, c_int, c_uint, c_ulong, c_void};
use std::sync::Mutex;

use libc::{dirent64, mode_t};

use super::calls::{fail, is_inside, real};
use super::files::{answer, close, is_ours, node_at, open64, path};
use super::with;

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(name: *const c_char, mode: mode_t) -> c_int {
    match unsafe { path(-1, name) } {
        Some((host, Err(path))) => {
            answer(with(|machine| machine.disks[host].make_folder(&path).map(|_| 0))) as c_int
        }
        _ => unsafe { real!("mkdir": fn(*const c_char, mode_t) -> c_int)(name, mode) },
    }
}

/// Simulated paths are absolute and have no symbolic links.
#[unsafe(no_mangle)]
unsafe extern "C" fn realpath(name: *const c_char, resolved: *mut c_char) -> *mut c_char {
    match unsafe { path(-1, name) } {
        Some(_) if resolved.is_null() => unsafe { libc::strdup(name) },
        _ => unsafe {
            real!("realpath": fn(*const c_char, *mut c_char) -> *mut c_char)(name, resolved)
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlinkat(folder: c_int, name: *const c_char, flags: c_int) -> c_int {
    match unsafe { path(folder, name) } {
        Some((host, Err(path))) => {
            let is_folder = flags & libc::AT_REMOVEDIR != 0;
            answer(with(|machine| machine.disks[host].remove(&path, is_folder).map(|()| 0)))
                as c_int
        }
        _ => unsafe {
            real!("unlinkat": fn(c_int, *const c_char, c_int) -> c_int)(folder, name, flags)
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(name: *const c_char) -> c_int {
    unsafe { unlinkat(libc::AT_FDCWD, name, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rmdir(name: *const c_char) -> c_int {
    unsafe { unlinkat(libc::AT_FDCWD, name, libc::AT_REMOVEDIR) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    match unsafe { (path(-1, from), path(-1, to)) } {
        (Some((host, Err(from))), Some((_, Err(to)))) => {
            answer(with(|machine| machine.disks[host].rename(&from, &to).map(|()| 0))) as c_int
        }
        _ => unsafe { real!("rename": fn(*const c_char, *const c_char) -> c_int)(from, to) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    folder: c_int,
    name: *const c_char,
    flags: c_int,
    mask: c_uint,
    facts: *mut libc::statx,
) -> c_int {
    let Some((host, place)) = (unsafe { path(folder, name) }) else {
        let real =
            real!("statx": fn(c_int, *const c_char, c_int, c_uint, *mut libc::statx) -> c_int);
        return unsafe { real(folder, name, flags, mask, facts) };
    };
    answer(with(|machine| {
        let disk = &mut machine.disks[host];
        let node = match place {
            Ok(node) => node,
            Err(path) => disk.find(&path)?,
        };
        let known = disk.facts(node);
        // SAFETY: the caller has room for it, and zeroes are what we do not say.
        unsafe {
            facts.write_bytes(0, 1);
            (*facts).stx_mask = libc::STATX_BASIC_STATS;
            (*facts).stx_size = known.size;
            (*facts).stx_ino = node;
            (*facts).stx_blocks = known.size.div_ceil(512);
            (*facts).stx_mode = if known.folder { 0o040_755 } else { 0o100_644 };
        }
        Ok(0)
    })) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statvfs64(name: *const c_char, facts: *mut libc::statvfs) -> c_int {
    let Some((host, _)) = (unsafe { path(-1, name) }) else {
        return unsafe {
            real!("statvfs64": fn(*const c_char, *mut libc::statvfs) -> c_int)(name, facts)
        };
    };
    let (size, free) = with(|machine| machine.disks[host].room());
    // SAFETY: the caller has room for it, and zeroes are what we do not say.
    unsafe {
        facts.write_bytes(0, 1);
        (*facts).f_frsize = 1 as c_ulong;
        (*facts).f_blocks = size;
        (*facts).f_bfree = free;
        (*facts).f_bavail = free;
    }
    0
}

/// The names in a folder, while somebody reads them.
struct Listing {
    names: Vec<(String, bool)>,
    at: usize,
    entry: dirent64,
    descriptor: c_int,
}

/// Where listings of ours lie.
static LISTINGS: Mutex<BTreeSet<usize>> = Mutex::new(BTreeSet::new());

fn is_listing(listing: *mut c_void) -> bool {
    is_inside() && LISTINGS.lock().unwrap().contains(&(listing as usize))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdopendir(descriptor: c_int) -> *mut c_void {
    if !is_ours(descriptor) {
        return unsafe { real!("fdopendir": fn(c_int) -> *mut c_void)(descriptor) };
    }
    let names = with(|machine| {
        let (host, node) = node_at(machine, descriptor)?;
        machine.disks[host].names(node)
    });
    match names {
        Ok(names) => {
            // SAFETY: zeroes are an entry of nothing.
            let entry = unsafe { std::mem::zeroed() };
            let listing = Box::into_raw(Box::new(Listing { names, at: 0, entry, descriptor }));
            LISTINGS.lock().unwrap().insert(listing as usize);
            listing.cast()
        }
        Err(error) => {
            fail(error);
            std::ptr::null_mut()
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn opendir(name: *const c_char) -> *mut c_void {
    if unsafe { path(-1, name) }.is_none() {
        return unsafe { real!("opendir": fn(*const c_char) -> *mut c_void)(name) };
    }
    match unsafe { open64(name, libc::O_DIRECTORY, 0) } {
        -1 => std::ptr::null_mut(),
        descriptor => unsafe { fdopendir(descriptor) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn readdir64(listing: *mut c_void) -> *mut dirent64 {
    if !is_listing(listing) {
        return unsafe { real!("readdir64": fn(*mut c_void) -> *mut dirent64)(listing) };
    }
    // SAFETY: it is one of ours, and its owner is here.
    let listing = unsafe { &mut *listing.cast::<Listing>() };
    let Some((name, folder)) = listing.names.get(listing.at) else { return std::ptr::null_mut() };
    listing.at += 1;
    listing.entry.d_ino = listing.at as u64;
    listing.entry.d_type = if *folder { libc::DT_DIR } else { libc::DT_REG };
    let ended = name.bytes().chain([0]);
    for (place, byte) in listing.entry.d_name.iter_mut().zip(ended) {
        *place = byte as c_char;
    }
    &mut listing.entry
}

#[unsafe(no_mangle)]
unsafe extern "C" fn closedir(listing: *mut c_void) -> c_int {
    if !is_listing(listing) {
        return unsafe { real!("closedir": fn(*mut c_void) -> c_int)(listing) };
    }
    LISTINGS.lock().unwrap().remove(&(listing as usize));
    // SAFETY: it was boxed, and is closed once.
    let listing = unsafe { Box::from_raw(listing.cast::<Listing>()) };
    unsafe { close(listing.descriptor) }
}
