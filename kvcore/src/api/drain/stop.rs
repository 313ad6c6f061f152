//! Drains the nodes of a process that is told to stop, and warns if it exits with one that is not drained.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore_runtime::os::{print_warning, warn_of_data_at_risk};
use kvcore_types::Result;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Drainer, POLL, Target, Wait};
use crate::api::execution::op::Op;
use crate::api::process::exit;
use crate::api::process::fork::{self, Process};

/// How long a stop waits for the other processes of a shared store to be told too.
const OTHERS: Duration = Duration::from_secs(1);
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

type List = Mutex<Vec<(Process, Weak<Registration>)>>;

/// A forked child may inherit its parent's list in a locked state, so it takes the next one.
fn list() -> Option<&'static List> {
    static LISTS: [List; 16] = [const { Mutex::new(Vec::new()) }; 16];
    LISTS.get(fork::generation() as usize % LISTS.len())
}

/// Counts a node or shared store as open until it is dropped.
pub(in crate::api) struct Registration(Arc<Drainer>);

impl Drainer {
    pub(in crate::api) fn register(self: &Arc<Self>) -> Arc<Registration> {
        exit::call_last(warn_if_undrained);
        // Only an open in another process cancels the drain for a stop.
        if let Target::Shared(shared) = &self.target
            && open().iter().any(
                |other| matches!(&other.target, Target::Shared(shared) if shared.is_stopping()),
            )
        {
            shared.stop();
        }
        let process = Process::current();
        let registration = Arc::new(Registration(self.clone()));
        if let Some(mut open) = list().and_then(|drainers| drainers.try_lock_for(LOCK_TIMEOUT)) {
            open.retain(|(_, other)| other.strong_count() > 0);
            open.push((process, Arc::downgrade(&registration)));
        }
        registration
    }
}

/// The ephemeral nodes and stores that this process has open.
fn open() -> Vec<Arc<Drainer>> {
    let Some(open) = list().and_then(|drainers| drainers.try_lock_for(LOCK_TIMEOUT)) else {
        return Vec::new();
    };
    let own = open.iter().filter(|(process, _)| process.is_current());
    let own = own.filter_map(|(_, registration)| Some(registration.upgrade()?.0.clone()));
    own.filter(|drainer| drainer.limit().is_some()).collect()
}

/// For bindings: whether this process has an ephemeral node or shared store open, or is opening one.
pub fn has_ephemeral_nodes() -> bool {
    !open().is_empty()
}

/// For bindings: drains the ephemeral nodes of a process that is told to stop, and warns of each failure.
///
/// A shared store drains only while all processes of its service are stopping. If others keep running, the call
/// completes after a second.
///
/// # Errors
/// The last of those failures.
pub fn drain_for_stop() -> Op<()> {
    if !has_ephemeral_nodes() {
        return Op::ready(Ok(()));
    }
    Op::on_thread_or_here("distkv-drain", move || {
        let stop = |drainer| Stop { drainer, wanted: Instant::now(), wait: None };
        let mut stops = Vec::from_iter(open().into_iter().map(stop));
        let mut result = Ok(());
        while !stops.is_empty() {
            // A close reports its own drain.
            let open = open();
            stops.retain(|stop| open.iter().any(|drainer| Arc::ptr_eq(drainer, &stop.drainer)));
            stops.retain_mut(|stop| {
                let outcome = stop.poll();
                if let Some(Err(error)) = &outcome {
                    warn_of_data_at_risk(&error.to_string());
                    result = Err(error.duplicate());
                }
                outcome.is_none()
            });
            std::thread::sleep(POLL);
        }
        result
    })
}

/// The drain of one node or store for a stop.
struct Stop {
    drainer: Arc<Drainer>,
    /// When the stop began, or the drain was last wanted.
    wanted: Instant,
    wait: Option<Wait>,
}

impl Stop {
    fn poll(&mut self) -> Option<Result<()>> {
        let drainer = &self.drainer;
        if let Target::Shared(shared) = &drainer.target {
            shared.stop();
            if shared.update() {
                self.wanted = Instant::now();
            } else if self.wanted.elapsed() < OTHERS {
                return None;
            } else {
                *drainer.stopping_since.lock() = None;
                return Some(Ok(()));
            }
        }
        if self.wait.is_none() {
            let wait = match &drainer.target {
                Target::Node(_) => drainer.request(drainer.time_left()),
                Target::Shared(shared) => shared.progress(drainer.time_left()).map(Wait::Directory),
            };
            drainer.stopping_since.lock().get_or_insert_with(Instant::now);
            match wait {
                Ok(wait) => self.wait = Some(wait),
                Err(error) => return Some(Err(error)),
            }
        }
        self.wait.as_mut()?.poll()
    }
}

/// Writes to stderr, because the host's logging has ended.
fn warn_if_undrained() {
    let undrained = open().iter().any(|drainer| match &drainer.target {
        Target::Node(drain) => !drain.status().is_drained(),
        Target::Shared(shared) => shared.abandons_node(),
    });
    if undrained {
        print_warning(
            "the process exits with an ephemeral node that was not drained, so a deploy may lose data; \
             call drain or close before the exit, or run `distkv drain DIR` in a preStop hook",
        );
    }
}
