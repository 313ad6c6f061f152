//! The environment of one script: its named nodes, clients and calls in flight.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use distkv::raw::{CallOptions, may_wait};
use distkv::{Db, Error};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::call::{Call, Outcome};
use crate::coordination::{CoordinationOp, Handles};
use crate::declared::{self, Declared};
use crate::operation::{ClientOp, GlobalOp, NodeOp, client_of, failed_call};
use crate::queue::QueueOp;
use crate::script::{CallContext, ExpectedError, Mode, Script, Step};
use crate::transaction::TransactionOp;
use crate::value::{Saved, compare, resolve};

/// How long an `eventually` step is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Runs a script.
///
/// # Errors
/// Describes the first failed step and its actual result.
pub fn run(script: &Script, mode: Mode) -> Result<(), String> {
    let mut env = TestEnv {
        mode,
        nodes: BTreeMap::new(),
        clients: BTreeMap::new(),
        calls: BTreeMap::new(),
        handles: Handles::default(),
        opened: Vec::new(),
        saved: Saved::new(),
        directories: BTreeMap::new(),
    };
    let result = env.set_up(&script.node).and_then(|()| {
        script.steps.iter().enumerate().try_for_each(|(at, step)| {
            env.step(step).map_err(|error| format!("step {}: {}: {error}", at + 1, step.call))
        })
    });
    let closed = env.tear_down();
    result.and(closed)
}

struct TestEnv {
    mode: Mode,
    nodes: BTreeMap<String, Db>,
    clients: BTreeMap<String, Db>,
    calls: BTreeMap<String, Call>,
    handles: Handles,
    /// All handles to close, including those whose name was reused.
    opened: Vec<Opened>,
    saved: Saved,
    directories: BTreeMap<String, TempDir>,
}

enum Opened {
    Node(Db),
    Client(Db),
}

impl TestEnv {
    fn set_up(&mut self, options: &Map<String, Value>) -> Result<(), String> {
        let failed = |error: Error| format!("the script's node: {error:?}");
        let options = self.resolve_arguments(options)?;
        let node = parse_operation::<GlobalOp>("open", options)?.begin().wait().map_err(failed)?;
        self.register("node", node)?;
        let client = self.nodes.get("node").map(|node| client_of(node, self.mode)?.wait());
        let client = client.ok_or("`open` returned no node")?.map_err(failed)?;
        self.register("client", client)?;
        Ok(())
    }

    /// Closes everything, clients first.
    fn tear_down(self) -> Result<(), String> {
        self.handles.close();
        let (nodes, clients): (Vec<_>, Vec<_>) =
            self.opened.into_iter().partition(|handle| matches!(handle, Opened::Node(_)));
        let mut closed = Ok(());
        for handle in clients.into_iter().chain(nodes.into_iter().rev()) {
            let (Opened::Client(db) | Opened::Node(db)) = handle;
            closed = closed.and(db.close().wait().map_err(|error| format!("teardown: {error:?}")));
        }
        closed
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.try_step(step) {
                Err(_) if step.eventually && Instant::now() < deadline => {
                    std::thread::sleep(RETRY_INTERVAL)
                }
                result => return result,
            }
        }
    }

    fn try_step(&mut self, step: &Step) -> Result<(), String> {
        let arguments = self.resolve_arguments(&step.with)?;
        if let Some(name) = &step.start {
            if step.gives.is_some() || step.fails.is_some() {
                return Err("`start` excludes `gives` and `fails`".into());
            }
            let call = self.call(step, arguments)?;
            self.calls.insert(name.clone(), call);
            return Ok(());
        }
        let times = 0..step.at_once.unwrap_or(1);
        let calls: Result<Vec<Call>, String> =
            times.map(|_| self.call(step, arguments.clone())).collect();
        for call in calls? {
            let outcome = call.wait();
            self.check_outcome(step, outcome)?;
        }
        Ok(())
    }

    fn client(&self, name: &str) -> Result<Db, String> {
        self.clients.get(name).cloned().ok_or_else(|| unknown(name))
    }

    /// Begins the call of a step.
    fn call(&mut self, step: &Step, arguments: Value) -> Result<Call, String> {
        let mode = self.mode;
        let handles = self.handles.clone();
        match step.call.as_str() {
            "open" | "connect" | "write" => {
                let operation: GlobalOp = parse_operation(&step.call, arguments)?;
                self.start_in_context(step, move || operation.begin())
            }
            "commit" | "transact" => {
                let client = self.client(&step.on)?;
                let operation: TransactionOp = parse_operation(&step.call, arguments)?;
                self.start_in_context(step, move || {
                    operation.begin(&client, &handles).unwrap_or_else(failed_call)
                })
            }
            "put" | "delete" | "ttl" | "set_ttl" | "lease" | "revoke" | "lock" | "try_lock"
            | "campaign" | "leader" | "release" | "renew" | "is_lost" | "wait_lost" | "watch"
            | "observe" | "events" | "unwatch" | "claim" | "ack" | "retry" | "release_job"
            | "fail_job" => {
                let client = self.client(&step.on)?;
                let operation: CoordinationOp = parse_operation(&step.call, arguments)?;
                self.start_in_context(step, move || {
                    operation.begin(&client, &handles).unwrap_or_else(failed_call)
                })
            }
            "enqueue" | "queue_stats" | "dead_jobs" | "requeue_job" | "delete_job"
            | "enqueue_many" | "enqueue_once" | "queues" | "requeue_dead_jobs" | "work" => {
                let client = self.client(&step.on)?;
                let operation: QueueOp = parse_operation(&step.call, arguments)?;
                self.start_in_context(step, move || operation.begin(&client))
            }
            "finish" => self.calls.remove(&step.on).ok_or_else(|| unknown(&step.on)),
            "cancel" => {
                self.calls.get_mut(&step.on).ok_or_else(|| unknown(&step.on))?.cancel();
                Ok(Call::blocking(|| Ok(Outcome::Value(Value::Null))))
            }
            _ => match (self.nodes.get(&step.on), self.clients.get(&step.on)) {
                (Some(node), _) => {
                    let operation: NodeOp = parse_operation(&step.call, arguments)?;
                    let node = node.clone();
                    self.start_in_context(step, move || {
                        operation.begin(&node, mode).unwrap_or_else(failed_call)
                    })
                }
                (None, Some(client)) if declared::NAMES.contains(&step.call.as_str()) => {
                    let operation: Declared = parse_operation(&step.call, arguments)?;
                    let client = client.clone();
                    self.start_in_context(step, move || {
                        operation.begin(&client.admin()).unwrap_or_else(failed_call)
                    })
                }
                (None, Some(client)) => {
                    let operation: ClientOp = parse_operation(&step.call, arguments)?;
                    let client = client.clone();
                    self.start_in_context(step, move || operation.begin(&client))
                }
                (None, None) => Err(unknown(&step.on)),
            },
        }
    }

    /// Starts a call, inside a callback if the step requires it.
    fn start_in_context(
        &self,
        step: &Step,
        begin: impl FnOnce() -> Call + Send + 'static,
    ) -> Result<Call, String> {
        let Some(CallContext::Callback) = step.inside else { return Ok(begin()) };
        let client = self.client("client")?;
        let outer = client.raw().get(Bytes::from_static(b"callback"), CallOptions::default());
        let (sender, receiver) = mpsc::channel();
        outer.on_ready(move || {
            // Sending fails only if the receiver was dropped.
            drop(sender.send(may_wait().and_then(|()| begin().wait())));
        });
        let lost = || Error::internal("the callback did not run");
        Ok(Call::blocking(move || receiver.recv().map_err(|_| lost())?))
    }

    fn check_outcome(
        &mut self,
        step: &Step,
        outcome: distkv::Result<Outcome>,
    ) -> Result<(), String> {
        match (outcome, &step.gives, &step.fails) {
            (Ok(outcome), Some(expected), None) => {
                let got = match (outcome, &step.name) {
                    (Outcome::Value(value), None) => value,
                    (Outcome::Value(_), Some(_)) => {
                        return Err("`as` needs a node or client".into());
                    }
                    (opened, Some(name)) => self.register(name, opened)?,
                    (opened, None) => {
                        self.register("", opened)?;
                        return Err("an opened node or client needs `as`".into());
                    }
                };
                compare(expected, &got, &mut self.saved)
            }
            (Err(error), None, Some(failure)) => self.check_error(failure, &error),
            (Err(error), Some(_), None) => Err(format!("unexpected error: {error:?}")),
            (Ok(outcome), None, Some(_)) => match outcome {
                Outcome::Value(value) => Err(format!("expected an error, got {value}")),
                opened => {
                    self.register("", opened)?;
                    Err("expected an error".into())
                }
            },
            _ => Err("a step needs one of `gives`, `fails` or `start`".into()),
        }
    }

    fn check_error(&mut self, expected: &ExpectedError, error: &Error) -> Result<(), String> {
        let kind = error.kind();
        let mismatch = |what: &str| Err(format!("the error has the wrong {what}: {error:?}"));
        if expected.kind.as_ref().is_some_and(|kinds| !kinds.contains(kind.name())) {
            return mismatch("kind");
        }
        if expected.retryable.is_some_and(|retryable| retryable != kind.retryable()) {
            return mismatch("`retryable`");
        }
        if expected.maybe_applied.is_some_and(|applied| applied != kind.maybe_applied()) {
            return mismatch("`maybe_applied`");
        }
        if expected.check.is_some_and(|check| Some(check) != error.failed_check()) {
            return mismatch("`check`");
        }
        if let Some(name) = expected.names.iter().find(|name| !error.to_string().contains(*name)) {
            return Err(format!("the error message lacks `{name}`: {error:?}"));
        }
        match &expected.revision {
            Some(revision) => compare(revision, &json!(error.revision()), &mut self.saved)
                .map_err(|mismatch| format!("the error's revision: {mismatch}")),
            None => Ok(()),
        }
    }

    /// Registers an opened node or client under `name`.
    fn register(&mut self, name: &str, opened: Outcome) -> Result<Value, String> {
        match opened {
            Outcome::Node(node) => {
                self.opened.push(Opened::Node(node.clone()));
                self.clients.remove(name);
                self.nodes.insert(name.to_owned(), node);
            }
            Outcome::Client(client) => {
                self.opened.push(Opened::Client(client.clone()));
                self.nodes.remove(name);
                self.clients.insert(name.to_owned(), client);
            }
            Outcome::Value(value) => return Ok(value),
        }
        Ok(Value::Null)
    }

    /// Substitutes saved values and temporary directories into the arguments.
    fn resolve_arguments(&mut self, arguments: &Map<String, Value>) -> Result<Value, String> {
        let directories = &mut self.directories;
        let mut directory = |name: &str| {
            let path = match directories.get(name) {
                Some(dir) => dir.path(),
                None => {
                    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
                    directories.entry(name.to_owned()).or_insert(dir).path()
                }
            };
            Ok(path.display().to_string())
        };
        arguments
            .iter()
            .map(|(name, value)| Ok((name.clone(), resolve(value, &self.saved, &mut directory)?)))
            .collect()
    }
}

/// Parses an operation and its arguments.
fn parse_operation<T: DeserializeOwned>(name: &str, arguments: Value) -> Result<T, String> {
    serde_json::from_value(json!({ "call": name, "with": arguments }))
        .map_err(|error| error.to_string())
}

fn unknown(name: &str) -> String {
    format!("no target `{name}` supports this operation")
}
