//! Tunes glibc's allocator to return freed memory to the operating system.
//!
//! By default glibc keeps up to eight arenas per core, and raises its mmap threshold when a large block is
//! freed. A node allocates and frees on different threads, so all arenas fragment, and after some hours the
//! process is twice the size of its live data. The library leaves allocator tuning to its host.

/// Has glibc keep less. To be called before there is a second thread.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn keep_less() {
    use std::ffi::c_int;

    /// From this size on, memory goes back to the system at once.
    const LARGE: c_int = 1 << 20;
    /// How much may be free at the end of a heap.
    const SPARE: c_int = 4 << 20;

    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    let heaps = c_int::try_from(processors).unwrap_or(c_int::MAX);
    for (setting, value) in [
        (libc::M_ARENA_MAX, heaps),
        (libc::M_MMAP_THRESHOLD, LARGE),
        (libc::M_TRIM_THRESHOLD, SPARE),
    ] {
        // SAFETY: it takes any two numbers. What it does not know it leaves as it is, and the program
        // works all the same.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(setting, value)
        };
    }
}

/// Has glibc reuse large blocks instead of mapping new ones. A restore allocates and frees them at a high rate.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn reuse_large_blocks() {
    for setting in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: as in `keep_less`.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(setting, 32 << 20)
        };
    }
}

/// Has glibc give the holes back to the system. Who takes or gives back memory meanwhile waits for it, some
/// milliseconds for each 100 MiB.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn give_back() {
    let begun = std::time::Instant::now();
    // SAFETY: it may be called at any time, on any thread.
    #[allow(unsafe_code)]
    let given = unsafe { libc::malloc_trim(0) };
    tracing::debug!(given = given == 1, took = ?begun.elapsed(), "trimmed the heap");
}

/// Other allocators do it by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn keep_less() {}

/// Other allocators do it by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn reuse_large_blocks() {}

/// Other allocators do it by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn give_back() {}
