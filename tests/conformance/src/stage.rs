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

use crate::atomic::Atomic;
use crate::call::{Call, Outcome};
use crate::coordination::{Coordination, Handles};
use crate::declared::{self, Declared};
use crate::queue::OfQueue;
use crate::script::{Failure, Mode, Place, Script, Step};
use crate::value::{Saved, compare, resolve};
use crate::verb::{OfClient, OfNeither, OfNode, client_of, refused};

/// How long something may take that happens eventually.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// Plays a script.
///
/// # Errors
/// The first step that does not come out as it says, and what it came to.
pub fn play(script: &Script, mode: Mode) -> Result<(), String> {
    let mut stage = Stage {
        mode,
        nodes: BTreeMap::new(),
        clients: BTreeMap::new(),
        calls: BTreeMap::new(),
        handles: Handles::default(),
        opened: Vec::new(),
        saved: Saved::new(),
        directories: BTreeMap::new(),
    };
    let played = stage.begin(&script.node).and_then(|()| {
        script.steps.iter().enumerate().try_for_each(|(at, step)| {
            stage.step(step).map_err(|error| format!("step {}: {}: {error}", at + 1, step.call))
        })
    });
    let ended = stage.end();
    played.and(ended)
}

struct Stage {
    mode: Mode,
    nodes: BTreeMap<String, Db>,
    clients: BTreeMap<String, Db>,
    calls: BTreeMap<String, Call>,
    handles: Handles,
    /// Everything that is to be closed, also what lost its name.
    opened: Vec<Opened>,
    saved: Saved,
    directories: BTreeMap<String, TempDir>,
}

enum Opened {
    Node(Db),
    Client(Db),
}

impl Stage {
    fn begin(&mut self, options: &Map<String, Value>) -> Result<(), String> {
        let failed = |error: Error| format!("the script's node: {error:?}");
        let options = self.resolved(options)?;
        let node = verb::<OfNeither>("open", options)?.begin().wait().map_err(failed)?;
        self.name("node", node)?;
        let client = self.nodes.get("node").map(|node| client_of(node, self.mode)?.wait());
        let client = client.ok_or("`open` gave no node")?.map_err(failed)?;
        self.name("client", client)?;
        Ok(())
    }

    /// Closes everything, clients first.
    fn end(self) -> Result<(), String> {
        self.handles.close();
        let (nodes, clients): (Vec<_>, Vec<_>) =
            self.opened.into_iter().partition(|one| matches!(one, Opened::Node(_)));
        let mut closed = Ok(());
        for one in clients.into_iter().chain(nodes.into_iter().rev()) {
            let (Opened::Client(db) | Opened::Node(db)) = one;
            closed =
                closed.and(db.close().wait().map_err(|error| format!("at the end: {error:?}")));
        }
        closed
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        let until = Instant::now() + PATIENCE;
        loop {
            match self.once(step) {
                Err(_) if step.eventually && Instant::now() < until => std::thread::sleep(PAUSE),
                result => return result,
            }
        }
    }

    fn once(&mut self, step: &Step) -> Result<(), String> {
        let arguments = self.resolved(&step.with)?;
        if let Some(name) = &step.start {
            if step.gives.is_some() || step.fails.is_some() {
                return Err("what was only begun has come to nothing yet".into());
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
            self.judge(step, outcome)?;
        }
        Ok(())
    }

    /// Begins the call of a step.
    fn call(&mut self, step: &Step, arguments: Value) -> Result<Call, String> {
        let (mode, handles) = (self.mode, self.handles.clone());
        match step.call.as_str() {
            "open" | "connect" | "write" => {
                let verb: OfNeither = verb(&step.call, arguments)?;
                self.place(step, move || verb.begin())
            }
            "commit" | "transact" => {
                let client = self.clients.get(&step.on).ok_or_else(|| unknown(&step.on))?.clone();
                let verb: Atomic = verb(&step.call, arguments)?;
                self.place(step, move || verb.begin(&client, &handles).unwrap_or_else(refused))
            }
            "put" | "delete" | "ttl" | "set_ttl" | "lease" | "revoke" | "lock" | "try_lock"
            | "campaign" | "leader" | "release" | "renew" | "is_lost" | "wait_lost" | "watch"
            | "observe" | "events" | "unwatch" | "claim" | "ack" | "retry" | "release_job"
            | "fail_job" => {
                let client = self.clients.get(&step.on).ok_or_else(|| unknown(&step.on))?.clone();
                let verb: Coordination = verb(&step.call, arguments)?;
                self.place(step, move || verb.begin(&client, &handles).unwrap_or_else(refused))
            }
            "enqueue" | "queue_stats" | "dead_jobs" | "requeue_job" | "delete_job"
            | "enqueue_many" | "enqueue_once" | "queues" | "requeue_dead_jobs" | "work" => {
                let client = self.clients.get(&step.on).ok_or_else(|| unknown(&step.on))?.clone();
                let verb: OfQueue = verb(&step.call, arguments)?;
                self.place(step, move || verb.begin(&client))
            }
            "finish" => self.calls.remove(&step.on).ok_or_else(|| unknown(&step.on)),
            "cancel" => {
                self.calls.get_mut(&step.on).ok_or_else(|| unknown(&step.on))?.cancel();
                Ok(Call::blocking(|| Ok(Outcome::Value(Value::Null))))
            }
            _ => match (self.nodes.get(&step.on), self.clients.get(&step.on)) {
                (Some(node), _) => {
                    let (verb, node): (OfNode, _) = (verb(&step.call, arguments)?, node.clone());
                    self.place(step, move || verb.begin(&node, mode).unwrap_or_else(refused))
                }
                (None, Some(client)) if declared::NAMES.contains(&step.call.as_str()) => {
                    let (verb, client): (Declared, _) =
                        (verb(&step.call, arguments)?, client.clone());
                    self.place(step, move || verb.begin(&client.admin()).unwrap_or_else(refused))
                }
                (None, Some(client)) => {
                    let (verb, client): (OfClient, _) =
                        (verb(&step.call, arguments)?, client.clone());
                    self.place(step, move || verb.begin(&client))
                }
                (None, None) => Err(unknown(&step.on)),
            },
        }
    }

    /// Begins a call where the step wants it.
    fn place(
        &self,
        step: &Step,
        begin: impl FnOnce() -> Call + Send + 'static,
    ) -> Result<Call, String> {
        let Some(Place::Callback) = step.inside else { return Ok(begin()) };
        let client = self.clients.get("client").ok_or_else(|| unknown("client"))?;
        let outer = client.raw().get(Bytes::from_static(b"callback"), CallOptions::default());
        let (tell, told) = mpsc::channel();
        outer.on_ready(move || {
            // Whoever would hear of it has gone if this fails, and says so.
            drop(tell.send(may_wait().and_then(|()| begin().wait())));
        });
        let lost = || Error::internal("there was no callback");
        Ok(Call::blocking(move || told.recv().map_err(|_| lost())?))
    }

    fn judge(&mut self, step: &Step, outcome: distkv::Result<Outcome>) -> Result<(), String> {
        match (outcome, &step.gives, &step.fails) {
            (Ok(outcome), Some(expected), None) => {
                let got = match (outcome, &step.name) {
                    (Outcome::Value(value), None) => value,
                    (Outcome::Value(_), Some(_)) => return Err("there is nothing to name".into()),
                    (opened, Some(name)) => self.name(name, opened)?,
                    (opened, None) => {
                        self.name("", opened)?;
                        return Err("what was opened has no name".into());
                    }
                };
                compare(expected, &got, &mut self.saved)
            }
            (Err(error), None, Some(failure)) => self.failed(failure, &error),
            (Err(error), Some(_), None) => Err(format!("fails with {error:?}")),
            (Ok(outcome), None, Some(_)) => match outcome {
                Outcome::Value(value) => Err(format!("does not fail, and gives {value}")),
                opened => {
                    self.name("", opened)?;
                    Err("does not fail".into())
                }
            },
            _ => Err("a step has `gives`, `fails` or `start`".into()),
        }
    }

    fn failed(&mut self, expected: &Failure, error: &Error) -> Result<(), String> {
        let kind = error.kind();
        let differs = |what: &str| Err(format!("fails with another {what}: {error:?}"));
        if expected.kind.as_ref().is_some_and(|kinds| !kinds.has(kind.name())) {
            return differs("kind");
        }
        if expected.retryable.is_some_and(|retryable| retryable != kind.retryable()) {
            return differs("`retryable`");
        }
        if expected.maybe_applied.is_some_and(|applied| applied != kind.maybe_applied()) {
            return differs("`maybe_applied`");
        }
        if expected.check.is_some_and(|check| Some(check) != error.failed_check()) {
            return differs("`check`");
        }
        if let Some(name) = expected.names.iter().find(|name| !error.to_string().contains(*name)) {
            return Err(format!("fails without naming `{name}`: {error:?}"));
        }
        match &expected.revision {
            Some(revision) => compare(revision, &json!(error.revision()), &mut self.saved)
                .map_err(|differs| format!("the error's revision {differs}")),
            None => Ok(()),
        }
    }

    /// Keeps what was opened, under its name.
    fn name(&mut self, name: &str, opened: Outcome) -> Result<Value, String> {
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

    /// Arguments with what was saved, and with directories, put in.
    fn resolved(&mut self, arguments: &Map<String, Value>) -> Result<Value, String> {
        let directories = &mut self.directories;
        let mut directory = |name: &str| {
            let path = match directories.get(name) {
                Some(made) => made.path(),
                None => {
                    let made = tempfile::tempdir().map_err(|error| error.to_string())?;
                    directories.entry(name.to_owned()).or_insert(made).path()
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

/// A verb with its arguments.
fn verb<T: DeserializeOwned>(name: &str, arguments: Value) -> Result<T, String> {
    serde_json::from_value(json!({ "call": name, "with": arguments }))
        .map_err(|error| error.to_string())
}

fn unknown(name: &str) -> String {
    format!("there is no `{name}` that can do that")
}
