//! Workloads for key groups and queues.
//!
//! [`declarations`] declares rules (`Client::colocate`) while clients use their prefixes, and [`prefix`] checks the results.
//! [`queues`] runs producers and consumers, and [`jobs`] checks their history.

mod declarations;
mod jobs;
mod prefix;
mod queues;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{CallOptions, Client, Kind, Result};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::declarations::Declarations;
use self::queues::Queue;
use crate::clients::{connect, with_timeout};
use crate::machine;
use crate::nodes::{NodeHandle, NodeSlot};
use crate::scaling::{Scaling, pause_and_continue};
use crate::scenario::wait;
use crate::transactions::until_burst;

/// Longer than a fault lasts, so that calls are retried across it.
const TIMEOUT: Duration = Duration::from_secs(8);
/// How long each final step may take in a healthy cluster.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);

type Counts = BTreeMap<String, u64>;

/// The running workloads.
pub struct Groups {
    stopped: Arc<AtomicBool>,
    declarations: Option<JoinHandle<Declarations>>,
    queue: JoinHandle<Queue>,
}

impl Groups {
    /// Call this before anything is written. Activating a rule raises all revision counters to the highest one, so seeds that
    /// count revisions declare only the rule for queues, and do so now.
    pub fn start(
        endpoints: &[String],
        slots: &[NodeSlot],
        seed: u64,
        scaling: Scaling,
    ) -> Result<Groups, String> {
        let stopped = Arc::<AtomicBool>::default();
        let endpoints = endpoints.join(",");
        let mut random = SmallRng::seed_from_u64(seed.rotate_left(24));
        let mut tasks = || Tasks {
            client: connect(&endpoints),
            nodes: slots.iter().map(NodeSlot::handle).collect(),
            random: SmallRng::from_rng(&mut random),
            stopped: stopped.clone(),
        };
        let queue = Queue::new(seed);
        let queue_tasks = tasks();
        let declarations = if scaling.keeps_plain {
            wait(FINISH_TIMEOUT, || queue.declare(&queue_tasks.client))?;
            None
        } else {
            let tasks = tasks();
            let declarations = Declarations::new(connect(&endpoints));
            Some(thread::spawn(move || declarations.run(tasks)))
        };
        Ok(Groups { stopped, declarations, queue: thread::spawn(move || queue.run(queue_tasks)) })
    }

    /// Starts no further task. Does not wait.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Finishes all jobs and declarations, checks the histories, and returns the numbers for the summary.
    pub fn check(self, client: &Client) -> Result<Counts, String> {
        self.stop();
        let queue = self.queue.join().unwrap();
        let mut counts = queue.check(client).map_err(|reason| format!("queue: {reason}"))?;
        if let Some(thread) = self.declarations {
            counts.extend(
                thread.join().unwrap().check().map_err(|reason| format!("key group: {reason}"))?,
            );
        }
        Ok(counts)
    }
}

/// Starts the tasks of one workload.
struct Tasks {
    client: Client,
    nodes: Vec<NodeHandle>,
    random: SmallRng,
    stopped: Arc<AtomicBool>,
}

impl Tasks {
    /// Sleeps for this many bursts of the transaction workloads, during which most faults begin. False once stopped.
    fn pause(&self, bursts: usize) -> bool {
        (0..bursts).all(|_| pause_and_continue(&self.stopped, until_burst()))
    }

    /// Runs a task with the thin client, or in the process of a node, with which it is paused, cut off and killed. A task must
    /// therefore record each write before it begins, and hold no mutex while it blocks.
    fn spawn(&mut self, task: impl FnOnce(&Client, &mut SmallRng) + Send + 'static) {
        let mut random = SmallRng::from_rng(&mut self.random);
        let up = Vec::from_iter(self.nodes.iter().filter(|slot| slot.node().is_some()).cloned());
        match up.choose(&mut random).cloned().filter(|_| random.random()) {
            Some(handle) => machine::spawn_on(handle.host, move || {
                if let Some(client) = handle.node().and_then(|node| node.client().ok()) {
                    task(&client, &mut random);
                }
            }),
            None => {
                let client = self.client.clone();
                machine::spawn_on(0, move || task(&client, &mut random));
            }
        }
    }
}

fn options() -> CallOptions {
    with_timeout(TIMEOUT)
}

/// Returns `result` unchanged.
///
/// # Panics
/// On an error that neither a fault, a conflict nor a closing node explains.
#[track_caller]
fn allowed<T>(result: Result<T>) -> Result<T> {
    if let Err(error) = &result {
        let caused = matches!(error.kind(), Kind::Conflict | Kind::Closed | Kind::Cancelled);
        assert!(caused || is_expected(error), "an unexpected error: {error}");
    }
    result
}
