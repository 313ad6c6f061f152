//! Whether `distkv recover` has taken this node out of its cluster.
//!
//! Invariant: once a halt has been acknowledged, the node runs no replica again under its id, also after a crash.

use std::io::ErrorKind;
use std::path::Path;

use kvcore_runtime::os::replace_file;
use kvcore_types::{NodeId, Result};
use tokio::sync::{Mutex, RwLock, watch};

/// Has the id of the halted node, so that it means nothing to the next node in the directory.
const MARK: &str = "distkv-halted";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    /// Its replicas are stopped, and keep their data.
    Halted,
    /// The archive has the salvage, so that data may be discarded.
    Released,
}

pub(crate) struct Halt {
    phase: watch::Sender<Phase>,
    /// Shared by the tasks that end at a halt.
    tasks: RwLock<()>,
    /// Held while this node carries out the command. It does not start again meanwhile, which would lose the reply.
    pub(crate) command: Mutex<()>,
}

impl Halt {
    pub(crate) fn new() -> Halt {
        Halt {
            phase: watch::Sender::new(Phase::Running),
            tasks: RwLock::default(),
            command: Mutex::default(),
        }
    }

    /// Records the halt in a locked directory. Blocks.
    pub(crate) fn mark(dir: &Path, node: NodeId) -> Result<()> {
        Ok(replace_file(&dir.join(MARK), format!("{node}\n").as_bytes())?)
    }

    /// Blocks.
    pub(crate) fn is_marked(dir: &Path, node: NodeId) -> Result<bool> {
        match std::fs::read(dir.join(MARK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            read => Ok(read?.trim_ascii() == node.to_string().as_bytes()),
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        *self.phase.borrow() >= Phase::Halted
    }

    pub(crate) fn is_released(&self) -> bool {
        *self.phase.borrow() == Phase::Released
    }

    /// Returns once the tasks under [`unless_halted`](Halt::unless_halted) have ended.
    pub(crate) async fn begin(&self) {
        self.phase.send_modify(|phase| *phase = Phase::Halted.max(*phase));
        drop(self.tasks.write().await);
    }

    pub(crate) fn release(&self) {
        self.phase.send_replace(Phase::Released);
    }

    /// Waits for a halt to begin.
    pub(crate) async fn begun(&self) {
        drop(self.phase.subscribe().wait_for(|phase| *phase >= Phase::Halted).await);
    }

    /// Runs a task that would start replicas, change their state or use the archive.
    pub(crate) async fn unless_halted(&self, task: impl Future<Output = ()>) {
        let _running = self.tasks.read().await;
        tokio::select! {
            biased;
            () = self.begun() => {}
            () = task => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_halt_waits_for_running_tasks_and_starts_no_other() {
        let halt = Halt::new();
        let mut task = halt.unless_halted(std::future::pending()).boxed();
        assert!((&mut task).now_or_never().is_none());
        let mut beginning = halt.begin().boxed();
        assert!((&mut beginning).now_or_never().is_none());
        task.await;
        beginning.await;
        halt.unless_halted(async { panic!("a task ran after the halt") }).await;
        halt.release();
        halt.begin().await;
        assert!(halt.is_released());
    }

    #[test]
    fn a_mark_halts_only_the_node_that_wrote_it() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!Halt::is_marked(dir.path(), NodeId(1)).unwrap());
        Halt::mark(dir.path(), NodeId(1)).unwrap();
        assert!(Halt::is_marked(dir.path(), NodeId(1)).unwrap());
        assert!(!Halt::is_marked(dir.path(), NodeId(2)).unwrap());
    }
}
