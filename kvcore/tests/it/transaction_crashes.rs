//! Kills a real process at each step of two-phase commit, during bank transfers.
//!
//! The nodes are copies of this test binary. Each sends itself SIGKILL when the core traces the step that it was given.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvcore::api::{Bytes, Client, ClientOptions, Expiry, Founding, Node, NodeConfig, Transaction};
use rustix::process::{Signal, getpid, kill_process};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};

use crate::cluster::{StopOnDrop, eventually, long_timeout, metric};
use crate::transactions::{add, number, prefix};

const TEST: &str = "transaction_crashes::a_kill_at_any_step_keeps_the_total_and_leaves_no_lock";
/// In a node's environment: its directory, its address and the addresses to join, one per line.
const NODE: &str = "DISTKV_TEST_NODE";
const COORDINATOR: [&str; 5] =
    ["begun", "prepared", "decided", "forget_received", "forget_applied"];
const PARTICIPANT: [&str; 4] =
    ["prepare_received", "prepare_applied", "resolve_received", "resolve_applied"];
/// These happen only after another failure.
const RECOVERY: [&str; 2] = ["inquiry_received", "inquiry_applied"];
/// The documented bound on how long a lock outlasts the return of a quorum.
const LOCK_BOUND: Duration = Duration::from_secs(10);
const ACCOUNTS: usize = 32;

static FATAL_STEP: Mutex<String> = Mutex::new(String::new());

struct KillAtStep;

impl tracing::Subscriber for KillAtStep {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target() == "transactions"
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut |_: &Field, step: &dyn std::fmt::Debug| {
            if format!("{step:?}") == format!("{:?}", FATAL_STEP.lock().unwrap()) {
                kill_process(getpid(), Signal::KILL).unwrap();
            }
        });
    }
}

/// Serves until stdin ends. Each line sets the fatal step, and is answered with the number of prepared transactions.
fn serve(settings: &str) {
    tracing::subscriber::set_global_default(KillAtStep).unwrap();
    let mut settings = settings.lines().map(str::to_owned);
    let node = Node::start(NodeConfig {
        data_dir: settings.next().map(Into::into),
        listen: settings.next().unwrap(),
        join: settings.collect(),
        founding: Founding { partitions: Some(8), ..Founding::default() },
        ..NodeConfig::default()
    });
    let node = node.wait().unwrap();
    println!("\n> {}", node.address());
    for step in std::io::stdin().lines() {
        *FATAL_STEP.lock().unwrap() = step.unwrap();
        println!("> {}", metric(&node, "transactions_prepared"));
    }
}

struct Process {
    child: Child,
    responses: Lines<BufReader<ChildStdout>>,
    directory: PathBuf,
    address: String,
}

impl Process {
    fn spawn(directory: &Path, address: &str, join: &str) -> Process {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", TEST, "--ignored", "--nocapture"])
            .env(NODE, format!("{}\n{address}\n{join}", directory.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let responses = BufReader::new(child.stdout.take().unwrap()).lines();
        Process { child, responses, directory: directory.to_owned(), address: String::new() }
    }

    fn wait_ready(&mut self) {
        self.address = self.read_response().expect("the node starts");
    }

    fn read_response(&mut self) -> Option<String> {
        self.responses.find_map(|line| Some(line.ok()?.strip_prefix("> ")?.to_owned()))
    }

    /// Sets the fatal step. Returns the number of prepared transactions, unless the process has died.
    fn kill_at(&mut self, step: &str) -> Option<u64> {
        writeln!(self.child.stdin.as_mut()?, "{step}").ok()?;
        self.read_response()?.parse().ok()
    }

    fn is_dead(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop((self.child.kill(), self.child.wait()));
    }
}

fn restart_dead(nodes: &mut [Process]) {
    let dead: Vec<usize> = (0..3).filter(|n| nodes[*n].kill_at("").is_none()).collect();
    for &n in &dead {
        nodes[n].child.wait().unwrap();
        nodes[n] = Process::spawn(&nodes[n].directory, &nodes[n].address, "");
    }
    dead.into_iter().for_each(|n| nodes[n].wait_ready());
}

/// Makes the first node die at a step. For a step of recovery, it dies as a coordinator and the others at that step.
fn arm(nodes: &mut [Process], step: &str) {
    if !RECOVERY.contains(&step) {
        nodes[0].kill_at(step);
        return;
    }
    for node in &mut nodes[1..] {
        node.kill_at(step);
    }
    nodes[0].kill_at("prepared");
}

fn accounts(transfer: usize) -> [Bytes; 2] {
    let from = transfer * 7 % ACCOUNTS;
    [from, (from + 1 + transfer % (ACCOUNTS - 1)) % ACCOUNTS].map(|n| format!("account/{n}").into())
}

/// Whether each started transfer was applied, or `None` if its outcome is unknown.
type TransferLog = Mutex<Vec<Option<bool>>>;

fn transfer(client: &Client, transfers: &TransferLog) {
    let id = {
        let mut transfers = transfers.lock().unwrap();
        transfers.push(None);
        transfers.len() - 1
    };
    let [from, to] = accounts(id);
    let body = |tx: &Transaction| {
        add(tx, from.clone(), -1)?;
        add(tx, to.clone(), 1)?;
        tx.put(format!("transfer/{id}").into(), Bytes::new(), Expiry::Never)
    };
    transfers.lock().unwrap()[id] = match client.transact(body, long_timeout()) {
        Ok(()) => Some(true),
        Err(error) => (!error.kind().maybe_applied()).then_some(false),
    };
}

/// Checks that the balances and the reported outcomes match the recorded transfers.
fn audit(client: &Client, transfers: &TransferLog) {
    let mut balances = BTreeMap::<Bytes, i64>::new();
    for (id, reported) in transfers.lock().unwrap().iter().enumerate() {
        let applied =
            client.get(format!("transfer/{id}").into(), long_timeout()).wait().unwrap().is_some();
        assert!(
            reported.is_none_or(|reported| reported == applied),
            "transfer {id}: applied={applied}"
        );
        for (account, amount) in accounts(id).into_iter().zip([-1, 1]).filter(|_| applied) {
            *balances.entry(account).or_default() += amount;
        }
    }
    let stored = client.transact(|tx| tx.scan(prefix("account/")).wait(), long_timeout()).unwrap();
    let stored: BTreeMap<_, _> =
        stored.into_iter().map(|(key, value)| (key, number(Some(value)))).collect();
    assert!(!stored.is_empty());
    assert_eq!(stored, balances);
}

#[test]
#[ignore = "long: make test-full"]
fn a_kill_at_any_step_keeps_the_total_and_leaves_no_lock() {
    if let Ok(settings) = std::env::var(NODE) {
        return serve(&settings);
    }
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Vec::<Process>::new();
    for n in 0..3 {
        let join = nodes.first().map_or("", |first| &first.address);
        nodes.push(Process::spawn(&directory.path().join(n.to_string()), "127.0.0.1:0", join));
        nodes[n].wait_ready();
    }
    let endpoints = nodes.iter().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",");
    let client = Client::connect(&endpoints, ClientOptions::default()).wait().unwrap();
    let transfers = TransferLog::default();
    for (round, step) in COORDINATOR.iter().chain(&PARTICIPANT).chain(&RECOVERY).enumerate() {
        eventually("each node has all replicas and leads some", || {
            let Ok(ring) = client.ring().wait() else { return false };
            let ready = ring.nodes.iter().filter(|node| node.replicas == 8 && node.leaders > 0);
            ring.moves.is_empty() && ready.count() == 3
        });
        transfer(&client, &transfers);
        nodes.rotate_left(1);
        let done = AtomicBool::new(false);
        let healed = std::thread::scope(|scope| {
            let stop_guard = StopOnDrop(&done);
            for _ in 0..4 {
                scope.spawn(|| {
                    while !done.load(Ordering::Relaxed) {
                        transfer(&client, &transfers);
                    }
                });
            }
            let recovery = RECOVERY.contains(step);
            arm(&mut nodes, step);
            eventually(step, || {
                // A batch is traced as its first step, so recovery can finish without a traced inquiry.
                if recovery
                    && nodes[0].is_dead()
                    && nodes[1..].iter_mut().all(|node| node.kill_at(step) == Some(0))
                {
                    restart_dead(&mut nodes);
                    arm(&mut nodes, step);
                }
                nodes[usize::from(recovery)..].iter_mut().any(Process::is_dead)
            });
            drop(stop_guard);
            // Otherwise the survivors have a quorum, and must recover without the dead node.
            if recovery {
                restart_dead(&mut nodes);
            }
            Instant::now()
        });
        eventually("no locks remain", || {
            nodes.iter_mut().all(|node| node.kill_at("").unwrap_or(0) == 0)
        });
        let took = healed.elapsed();
        println!("round {round}, killed at {step}: no locks after {took:?}");
        assert!(took <= LOCK_BOUND, "{step}: locks remained for {took:?}");
        audit(&client, &transfers);
        restart_dead(&mut nodes);
    }
    audit(&client, &transfers);
}
