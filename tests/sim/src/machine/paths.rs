//! Overrides libc's path, directory and file metadata functions. Uses `unsafe`.

use std::collections::BTreeSet;
use std::ffi::{c_char, c_int, c_uint, c_ulong, c_void};
use std::sync::Mutex;

use libc::{dirent64, mode_t};

use super::calls::{fail, in_simulation, real};
use super::files::{close, inode_of, is_simulated, open64, path, to_c_result};
use super::with;

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(name: *const c_char, mode: mode_t) -> c_int {
    match unsafe { path(-1, name) } {
        Some((host, Err(path))) => {
            to_c_result(with(|machine| machine.disks[host].create_dir(&path).map(|_| 0))) as c_int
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
unsafe extern "C" fn unlinkat(dir: c_int, name: *const c_char, flags: c_int) -> c_int {
    match unsafe { path(dir, name) } {
        Some((host, Err(path))) => {
            let is_dir = flags & libc::AT_REMOVEDIR != 0;
            to_c_result(with(|machine| machine.disks[host].remove(&path, is_dir).map(|()| 0)))
                as c_int
        }
        _ => unsafe {
            real!("unlinkat": fn(c_int, *const c_char, c_int) -> c_int)(dir, name, flags)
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
            to_c_result(with(|machine| machine.disks[host].rename(&from, &to).map(|()| 0))) as c_int
        }
        _ => unsafe { real!("rename": fn(*const c_char, *const c_char) -> c_int)(from, to) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    dir: c_int,
    name: *const c_char,
    flags: c_int,
    mask: c_uint,
    stat: *mut libc::statx,
) -> c_int {
    let Some((host, target)) = (unsafe { path(dir, name) }) else {
        let real =
            real!("statx": fn(c_int, *const c_char, c_int, c_uint, *mut libc::statx) -> c_int);
        return unsafe { real(dir, name, flags, mask, stat) };
    };
    to_c_result(with(|machine| {
        let disk = &mut machine.disks[host];
        let inode = match target {
            Ok(inode) => inode,
            Err(path) => disk.find(&path)?,
        };
        let metadata = disk.metadata(inode);
        // SAFETY: the caller passes a writable struct. Fields that are not set stay zero.
        unsafe {
            stat.write_bytes(0, 1);
            (*stat).stx_mask = libc::STATX_BASIC_STATS;
            (*stat).stx_size = metadata.size;
            (*stat).stx_ino = inode;
            (*stat).stx_blocks = metadata.size.div_ceil(512);
            (*stat).stx_mode = if metadata.is_dir { 0o040_755 } else { 0o100_644 };
        }
        Ok(0)
    })) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statvfs64(name: *const c_char, stat: *mut libc::statvfs) -> c_int {
    let Some((host, _)) = (unsafe { path(-1, name) }) else {
        return unsafe {
            real!("statvfs64": fn(*const c_char, *mut libc::statvfs) -> c_int)(name, stat)
        };
    };
    let (size, free) = with(|machine| machine.disks[host].space());
    // SAFETY: the caller passes a writable struct. Fields that are not set stay zero.
    unsafe {
        stat.write_bytes(0, 1);
        (*stat).f_frsize = 1 as c_ulong;
        (*stat).f_blocks = size;
        (*stat).f_bfree = free;
        (*stat).f_bavail = free;
    }
    0
}

/// An open directory stream.
struct Listing {
    names: Vec<(String, bool)>,
    at: usize,
    entry: dirent64,
    descriptor: c_int,
}

/// The addresses of the simulated directory streams.
static LISTINGS: Mutex<BTreeSet<usize>> = Mutex::new(BTreeSet::new());

fn is_listing(listing: *mut c_void) -> bool {
    in_simulation() && LISTINGS.lock().unwrap().contains(&(listing as usize))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdopendir(descriptor: c_int) -> *mut c_void {
    if !is_simulated(descriptor) {
        return unsafe { real!("fdopendir": fn(c_int) -> *mut c_void)(descriptor) };
    }
    let names = with(|machine| {
        let (host, inode) = inode_of(machine, descriptor)?;
        machine.disks[host].names(inode)
    });
    match names {
        Ok(names) => {
            // SAFETY: all zeros is a valid `dirent64`.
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
    // SAFETY: the pointer is a live `Listing` that the caller owns.
    let listing = unsafe { &mut *listing.cast::<Listing>() };
    let Some((name, dir)) = listing.names.get(listing.at) else { return std::ptr::null_mut() };
    listing.at += 1;
    listing.entry.d_ino = listing.at as u64;
    listing.entry.d_type = if *dir { libc::DT_DIR } else { libc::DT_REG };
    let terminated = name.bytes().chain([0]);
    for (target, byte) in listing.entry.d_name.iter_mut().zip(terminated) {
        *target = byte as c_char;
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
