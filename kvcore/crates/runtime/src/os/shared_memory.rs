//! Memory that other processes of the same user can map.
//!
//! It is a System V segment, which unlike a file cannot be truncated, needs no disk space and is never written back. The
//! segment is marked for removal at once, so the kernel frees it with its last user. Only Linux can still attach to it then.
//!
//! A forked child does not inherit the mapping, because it may give up the privileges that it needs for it.

use std::io;
use std::sync::atomic::AtomicU64;

/// Zeroed words, in a segment or on the heap.
pub struct SharedMemory(Memory);

enum Memory {
    Heap(Box<[AtomicU64]>),
    #[cfg(target_os = "linux")]
    Segment(segment::Segment),
}

impl SharedMemory {
    /// Memory that no other process can map. Its pages are allocated when they are first written.
    pub fn private(words: usize) -> SharedMemory {
        // SAFETY: Zero is a valid `AtomicU64`.
        SharedMemory(Memory::Heap(unsafe { Box::new_zeroed_slice(words).assume_init() }))
    }

    /// Creates a segment that only this thread's user, and root, may attach to.
    pub fn create(words: usize) -> io::Result<SharedMemory> {
        #[cfg(target_os = "linux")]
        return Ok(SharedMemory(Memory::Segment(segment::Segment::create(words)?)));
        #[cfg(not(target_os = "linux"))]
        Err(io::Error::new(io::ErrorKind::Unsupported, format!("cannot share {words} words")))
    }

    /// Maps a segment read-only. Its words then allow only relaxed loads.
    pub fn attach(id: i32) -> io::Result<SharedMemory> {
        #[cfg(target_os = "linux")]
        return Ok(SharedMemory(Memory::Segment(segment::Segment::attach(id, libc::SHM_RDONLY)?)));
        #[cfg(not(target_os = "linux"))]
        Err(io::Error::new(io::ErrorKind::Unsupported, format!("cannot attach to segment {id}")))
    }

    /// The id to [`attach`](SharedMemory::attach) to.
    pub fn segment(&self) -> Option<i32> {
        match &self.0 {
            Memory::Heap(_) => None,
            #[cfg(target_os = "linux")]
            Memory::Segment(segment) => Some(segment.id),
        }
    }

    /// The contents.
    #[inline]
    pub fn words(&self) -> &[AtomicU64] {
        match &self.0 {
            Memory::Heap(words) => words,
            #[cfg(target_os = "linux")]
            Memory::Segment(segment) => segment.words(),
        }
    }
}

#[cfg(target_os = "linux")]
mod segment {
    use std::io;
    use std::mem::MaybeUninit;
    use std::sync::atomic::AtomicU64;

    pub(super) struct Segment {
        pub(super) id: i32,
        start: *const AtomicU64,
        words: usize,
        /// The only process in which it is mapped.
        process: u32,
    }

    // SAFETY: It owns its mapping, which is accessed only as atomics.
    unsafe impl Send for Segment {}
    // SAFETY: As for `Send`.
    unsafe impl Sync for Segment {}

    impl Segment {
        pub(super) fn create(words: usize) -> io::Result<Segment> {
            let bytes = words * size_of::<AtomicU64>();
            // SAFETY: The call takes no pointer.
            let id = unsafe { libc::shmget(libc::IPC_PRIVATE, bytes, 0o600) };
            if id < 0 {
                return Err(io::Error::last_os_error());
            }
            let attached = Segment::attach(id, 0);
            // SAFETY: This command ignores the pointer.
            unsafe { libc::shmctl(id, libc::IPC_RMID, std::ptr::null_mut()) };
            attached
        }

        pub(super) fn attach(id: i32, flags: i32) -> io::Result<Segment> {
            // SAFETY: The kernel chooses the address, so no existing mapping is replaced.
            let start = unsafe { libc::shmat(id, std::ptr::null(), flags) };
            if start.addr() == usize::MAX {
                return Err(io::Error::last_os_error());
            }
            let mut segment =
                Segment { id, start: start.cast(), words: 0, process: std::process::id() };
            // The size is read while the segment is attached, so that the id cannot have passed to another.
            let mut status = MaybeUninit::<libc::shmid_ds>::zeroed();
            // SAFETY: The pointer refers to a structure of the type that the command fills.
            if unsafe { libc::shmctl(id, libc::IPC_STAT, status.as_mut_ptr()) } != 0 {
                return Err(io::Error::last_os_error());
            }
            // SAFETY: It consists of integers, and was zeroed.
            let bytes = unsafe { status.assume_init() }.shm_segsz;
            // SAFETY: The range is the mapping. The library's handles refuse all calls in a child, so none reads it there.
            if unsafe { libc::madvise(start, bytes, libc::MADV_DONTFORK) } != 0 {
                return Err(io::Error::last_os_error());
            }
            segment.words = bytes / size_of::<AtomicU64>();
            Ok(segment)
        }

        #[inline]
        pub(super) fn words(&self) -> &[AtomicU64] {
            // SAFETY: The mapping is aligned to a page, has that size, cannot shrink, and lasts as long as `self`.
            unsafe { std::slice::from_raw_parts(self.start, self.words) }
        }
    }

    impl Drop for Segment {
        fn drop(&mut self) {
            // In a child, another segment may have the address.
            if self.process == std::process::id() {
                // SAFETY: `shmat` has returned the address, and no borrow of the words outlives `self`.
                unsafe { libc::shmdt(self.start.cast()) };
            }
        }
    }
}
