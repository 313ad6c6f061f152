//! Gives the Rust code of a library that links this crate a heap of its own. Uses `unsafe`.
//!
//! glibc keeps up to eight arenas per core, and each retains the most that it ever held. A node allocates on many
//! threads, so its process would grow to several times the live data. glibc's settings belong to the host, so the
//! library uses a jemalloc with prefixed symbols instead, configured in `.cargo/config.toml`. RocksDB keeps using the
//! host's allocator, because it shares objects with the C++ library.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU8, Ordering};

use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

const UNKNOWN: u8 = 0;
const PRIVATE: u8 = 1;
const HOST: u8 = 2;

static HEAP: AtomicU8 = AtomicU8::new(UNKNOWN);

#[inline]
fn is_private() -> bool {
    match HEAP.load(Ordering::Relaxed) {
        PRIVATE => true,
        HOST => false,
        _ => choose(),
    }
}

/// Uses the host's allocator under valgrind and the sanitizers, which check only that. They alone do not round sizes up.
#[cold]
fn choose() -> bool {
    // SAFETY: the block is freed once, and both functions accept a null pointer.
    let usable = unsafe {
        let block = libc::malloc(1);
        let usable = libc::malloc_usable_size(block);
        libc::free(block);
        usable
    };
    let heap = if usable == 1 { HOST } else { PRIVATE };
    let earlier = HEAP.compare_exchange(UNKNOWN, heap, Ordering::Relaxed, Ordering::Relaxed);
    earlier.err().unwrap_or(heap) == PRIVATE
}

macro_rules! forward {
    ($method:ident($($argument:ident),+)) => {
        // SAFETY: the caller meets the method's requirements, and the choice of the heap never changes.
        unsafe {
            match is_private() {
                true => Jemalloc.$method($($argument),+),
                false => System.$method($($argument),+),
            }
        }
    };
}

// SAFETY: all calls go to one allocator.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        forward!(alloc(layout))
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        forward!(alloc_zeroed(layout))
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        forward!(realloc(block, layout, size))
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        forward!(dealloc(block, layout));
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    #[test]
    fn the_heap_of_the_host_is_not_used() {
        const SIZE: usize = 16 << 20;
        let in_use = || {
            // SAFETY: it has no requirements.
            let heap = unsafe { libc::mallinfo2() };
            heap.uordblks + heap.hblkhd
        };
        let before = in_use();
        let _block = black_box(vec![1_u8; SIZE]);
        assert!(in_use() < before + SIZE / 2);
    }
}
