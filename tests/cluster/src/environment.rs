//! The test environment: a scratch directory and a permit that limits concurrent clusters.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::{Condvar, Mutex};
use tempfile::TempDir;

use crate::node::TestNode;

/// Tests that may run at once in one test binary. Each may have four nodes.
const MAX_CONCURRENT: usize = 3;

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// A scratch directory and a permit to run a test. Declare it first, so that it is dropped last.
pub struct TestEnv {
    scratch: TempDir,
    _permit: Permit,
}

impl TestEnv {
    /// Waits for a permit.
    ///
    /// # Panics
    /// If the scratch directory cannot be created.
    #[expect(clippy::new_without_default, reason = "it blocks")]
    pub fn new() -> TestEnv {
        let permit = Permit::wait(1);
        TestEnv { scratch: tempfile::tempdir().unwrap(), _permit: permit }
    }

    /// Waits until no other cluster of this test program runs: for a test that needs the whole machine.
    ///
    /// # Panics
    /// If the scratch directory cannot be created.
    pub fn exclusive() -> TestEnv {
        let permit = Permit::wait(MAX_CONCURRENT);
        TestEnv { scratch: tempfile::tempdir().unwrap(), _permit: permit }
    }

    /// The scratch directory.
    pub fn path(&self) -> &Path {
        self.scratch.path()
    }

    /// Unstarted nodes labelled `node-0`, `node-1` and so on.
    pub fn nodes(&self, count: usize) -> impl Iterator<Item = TestNode> {
        (0..count).map(move |nth| self.node(&format!("node-{nth}")))
    }

    /// An unstarted node with its own directory and address.
    pub fn node(&self, label: &str) -> TestNode {
        TestNode::new(label, self.path(), unused_address())
    }
}

struct Permit(usize);

impl Permit {
    fn wait(count: usize) -> Permit {
        let mut running = RUNNING.lock();
        while *running + count > MAX_CONCURRENT {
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

/// A free address that is returned only once.
///
/// The port is outside the ephemeral range, so that outgoing connections cannot take it while its node is down.
///
/// # Panics
/// If no port is free.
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
