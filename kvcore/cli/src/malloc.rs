//! Tunes glibc's allocator to return freed memory to the operating system.
//!
//! By default glibc keeps up to eight arenas per core, and raises its mmap threshold when a large block is
//! freed. A node allocates and frees on different threads, so all arenas fragment, and after some hours the
//! process is twice the size of its live data. The library leaves allocator tuning to its host.

/// Limits glibc's arenas and the free memory that it retains. Call it before starting a second thread.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn tune_allocator() {
    use std::ffi::c_int;

    /// Blocks of at least this size are unmapped when freed.
    const MMAP_THRESHOLD: c_int = 1 << 20;
    /// The maximum free space at the top of a heap.
    const TRIM_THRESHOLD: c_int = 4 << 20;

    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    let arenas = c_int::try_from(processors).unwrap_or(c_int::MAX);
    for (setting, value) in [
        (libc::M_ARENA_MAX, arenas),
        (libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD),
        (libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD),
    ] {
        // SAFETY: `mallopt` accepts any two integers, and harmlessly ignores unknown settings.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(setting, value)
        };
    }
}

/// Makes glibc reuse large blocks instead of mapping new ones. A restore allocates and frees them at a high rate.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn reuse_large_blocks() {
    for setting in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: as in `tune_allocator`.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(setting, 32 << 20)
        };
    }
}

/// Returns free heap pages to the operating system. Blocks concurrent allocations and frees for a few milliseconds
/// per 100 MiB.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn trim() {
    let started = std::time::Instant::now();
    // SAFETY: `malloc_trim` may be called at any time, on any thread.
    #[allow(unsafe_code)]
    let released = unsafe { libc::malloc_trim(0) };
    tracing::debug!(given = released == 1, took = ?started.elapsed(), "trimmed the heap");
}

/// Other allocators need no tuning.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn tune_allocator() {}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn reuse_large_blocks() {}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn trim() {}
