//! The test environment: a scratch directory and a permit that limits concurrent clusters.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::{Condvar, Mutex};
use tempfile::TempDir;

use crate::node::Seat;

/// Stories that may run at once in one test program: each may have four nodes.
const STORIES: usize = 3;

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// A scratch directory, and the permit to run a story. Drop it last: declare it first.
pub struct Stage {
    scratch: TempDir,
    _permit: Permit,
}

impl Stage {
    /// Waits until there is room for one more story.
    ///
    /// # Panics
    /// If there can be no scratch directory.
    #[expect(clippy::new_without_default, reason = "it waits: nothing to do by the way")]
    pub fn new() -> Stage {
        let permit = Permit::wait(1);
        Stage { scratch: tempfile::tempdir().unwrap(), _permit: permit }
    }

    /// Waits until no other cluster of this test program runs: for a test that needs the whole machine.
    ///
    /// # Panics
    /// If there can be no scratch directory.
    pub fn exclusive() -> Stage {
        let permit = Permit::wait(STORIES);
        Stage { scratch: tempfile::tempdir().unwrap(), _permit: permit }
    }

    /// A directory for this story alone.
    pub fn path(&self) -> &Path {
        self.scratch.path()
    }

    /// A seat with a directory and an address of its own, on which nobody sits yet.
    pub fn seat(&self, label: &str) -> Seat {
        Seat::new(label, self.path(), unused_address())
    }
}

struct Permit(usize);

impl Permit {
    fn wait(count: usize) -> Permit {
        let mut running = RUNNING.lock();
        while *running + count > STORIES {
            ENDED.wait(&mut running);
        }
        *running += count;
        Permit(count)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *RUNNING.lock() -= self.0;
        ENDED.notify_all();
    }
}

/// An address on which nobody listens, and that is given out only once.
///
/// It is outside of the range from which the operating system takes ports for outgoing connections:
/// a killed node's address must still be free when it comes back, though others dialled it meanwhile.
///
/// # Panics
/// If there is none.
pub fn unused_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..10_000 {
        let nth =
            std::process::id().wrapping_mul(61).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        let address = format!("127.0.0.1:{}", 20_000 + nth % 12_000);
        if TcpListener::bind(&address).is_ok() {
            return address;
        }
    }
    panic!("no port is free from 20000 to 31999")
}
