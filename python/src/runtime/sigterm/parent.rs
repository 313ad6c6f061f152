//! Lets a forked worker see that its parent was told to stop. Uses `unsafe`.
//!
//! A shared store drains once all its processes stop, but Celery and `multiprocessing` do not signal a busy worker.

#![allow(unsafe_code, reason = "maps memory that forked children share")]

use std::os::unix::process::parent_id;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use std::{process, ptr, thread};

use pyo3::prelude::*;

const SLOTS: usize = 16_384;
/// Children that report nothing for this long have drained or ended.
const SILENCE: Duration = Duration::from_secs(1);

/// Indexed by the remainder of a parent's process id.
type Table = [Slot; SLOTS];

struct Slot {
    /// That id, if the parent stops.
    stopping: AtomicU32,
    /// Counts the calls of [`report`] by its children.
    reports: AtomicU32,
}

static TABLE: OnceLock<&Table> = OnceLock::new();

/// Maps the table, which must precede the forks. If that fails, each process acts only on its own signals.
pub fn share() {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_SHARED | libc::MAP_ANON;
    // SAFETY: a new anonymous mapping is aligned and zeroed, and this one is never unmapped.
    unsafe {
        let table = libc::mmap(ptr::null_mut(), size_of::<Table>(), access, flags, -1, 0);
        if table != libc::MAP_FAILED {
            TABLE.get_or_init(|| &*table.cast::<Table>());
        }
    }
}

fn slot(id: u32) -> Option<&'static Slot> {
    TABLE.get()?.get(id as usize % SLOTS)
}

/// Tells the forked children of this process whether it stops. If so, they drain their ephemeral nodes.
pub fn set_stopping(stopping: bool) {
    let id = process::id();
    if let Some(slot) = slot(id).filter(|slot| stopping || slot.stopping.load(SeqCst) == id) {
        slot.stopping.store(if stopping { id } else { 0 }, SeqCst);
    }
}

/// Whether the parent stops.
pub fn is_stopping() -> bool {
    // It is 0 for a parent outside the container.
    let id = parent_id();
    id != 0 && slot(id).is_some_and(|slot| slot.stopping.load(SeqCst) == id)
}

/// Tells the parent that this process opens an ephemeral node, or is still draining one.
pub fn report() {
    if let Some(slot) = slot(parent_id()) {
        slot.reports.fetch_add(1, SeqCst);
    }
}

/// Makes the forked children drain, and waits while they do, which their `drain_timeout` limits.
#[pyfunction]
pub fn drain_children(py: Python<'_>) {
    set_stopping(true);
    let Some(slot) = slot(process::id()) else { return };
    py.detach(|| {
        while slot.reports.swap(0, SeqCst) != 0 {
            thread::sleep(SILENCE);
        }
    });
}
