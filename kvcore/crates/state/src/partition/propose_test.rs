//! Tests a partition that makes no progress, as without a quorum, by stalling its engine.

use std::sync::Weak;

use bytes::Bytes;
use kvcore_raft::{LogStore, MemoryLog, Staging};
use kvcore_rpc::{Identity, Pool};
use kvcore_storage::engine::Engine;
use kvcore_storage::engine::faults::FaultyEngine;
use kvcore_types::clock::frozen;
use kvcore_types::clock::manual::Manual;
use kvcore_types::config::Timers;
use kvcore_types::{Environment, Limits, Mutation, NodeId, PartitionId, ReplicaId};
use tokio::time::Instant;

use super::*;
use crate::partition::log_time::LogTime;
use crate::partition::{Replica, ReplicaOptions, fixtures};

const TIMEOUT: Duration = Duration::from_secs(30);
const COMMANDS: usize = 20;

async fn start_leader(engine: Arc<dyn Engine>, env: Environment) -> Replica {
    let limits = Limits::default();
    let pool = Pool::new(Identity::default(), None, &limits, env.clone());
    let replica = Replica::start(ReplicaOptions {
        signal: Default::default(),
        cache: None,
        expiry: Default::default(),
        confirmer: kvcore_raft::Confirmer::new(pool.clone(), Timers::default().heartbeat),
        reads: Default::default(),
        partition: PartitionId(1),
        replica: ReplicaId(1),
        log: LogStore::memory(MemoryLog::default()),
        engine,
        staging: Staging::open(None, 1 << 20, 1 << 30, 1).unwrap(),
        pool,
        timers: Timers::default(),
        limits,
        limit_doublings: 0,
        env,
    });
    let replica = replica.await.unwrap();
    replica.bootstrap(NodeId(1)).await.unwrap();
    eventually("the replica leads", || replica.group().leads()).await;
    replica
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A command that fills an entry of its own.
fn command(sequence: u64) -> Command {
    let value = Bytes::from(vec![0; ENTRY_BYTES]);
    let put = Mutation::Put { key: Bytes::from_static(b"k"), value, if_revision: None };
    Command { not_after_ms: 2_000, ..fixtures::command(sequence, put) }
}

fn alive(guards: &[Weak<()>]) -> usize {
    guards.iter().filter(|guard| guard.strong_count() > 0).count()
}

#[tokio::test(start_paused = true)]
async fn only_an_isolated_leader_stops_waiting_for_an_entry() {
    let lease_duration = Duration::from_millis(700);
    let long = || tokio::time::sleep(lease_duration * 10).boxed();
    assert!(await_entry(lease_duration, || true, long()).await.is_none(), "the lease is valid");
    let start_time = Instant::now();
    let stalled = await_entry(lease_duration, || false, long()).await;
    assert_eq!(start_time.elapsed(), lease_duration);
    stalled.unwrap().await;
    assert_eq!(start_time.elapsed(), lease_duration * 10, "the entry keeps running");
}

// The stalled engine blocks one thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn cancellation_drops_only_unproposed_commands() {
    let env = Environment { clock: Manual::at(1_000), ..frozen::environment() };
    let engine_lock = Arc::new(Mutex::new(()));
    let shared_lock = engine_lock.clone();
    let engine = Arc::new(FaultyEngine::new(move || {
        drop(shared_lock.lock());
        Ok(())
    }));
    let replica = start_leader(engine.clone(), env.clone()).await;
    let stamper = Stamper::new(
        Default::default(),
        &env,
        kvcore_rpc::ClusterTime::new(env.clock.clone()),
        replica.id(),
    );
    let entry_clock = EntryClock::new(LogTime::default(), env.clock);
    let proposer = Arc::new(Proposer::start(
        replica.group().clone(),
        replica.cache_leases.clone(),
        entry_clock,
        stamper,
        0,
    ));
    // Apply one command, then stall the engine.
    proposer.propose(command(1), Box::new(())).await.unwrap();
    let before = replica.group().weight().entries;
    let (unblock, unblocked) = std::sync::mpsc::channel::<()>();
    let (blocked, is_blocked) = oneshot::channel();
    let blocker = std::thread::spawn(move || {
        let _locked = engine_lock.lock();
        blocked.send(()).unwrap();
        unblocked.recv().unwrap();
    });
    is_blocked.await.unwrap();

    let mut calls = Vec::new();
    let mut guards = Vec::new();
    for sequence in (2..).take(COMMANDS) {
        let guard = Arc::new(());
        let proposer = proposer.clone();
        guards.push(Arc::downgrade(&guard));
        calls.push(tokio::spawn(async move {
            proposer.propose(command(sequence), Box::new(guard)).await
        }));
    }
    let in_log = || replica.group().weight().entries - before;
    eventually("the window is full", || in_log() == WINDOW as u64).await;
    assert_eq!(alive(&guards), COMMANDS);
    for call in &calls {
        call.abort();
    }
    eventually("queued commands are dropped", || alive(&guards) <= WINDOW).await;
    // Logged commands occupy memory even after cancellation.
    assert_eq!(alive(&guards), WINDOW);

    unblock.send(()).unwrap();
    blocker.join().unwrap();
    eventually("proposed commands complete", || alive(&guards) == 0).await;
    let outcome = proposer.propose(command(100), Box::new(())).await.unwrap();
    // Only the first command, those in the window and this one were applied.
    assert_eq!(outcome, Outcome::Put { revision: 1 + WINDOW as u64 + 1 });
    replica.stop().await;
}
