//! An instance of the service: a host whose process is restarted whenever it exits, until the instance is stopped.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use kvcore::api::{Node, NodeConfig};

use super::application::Application;
use super::history::History;
use crate::machine::{self, HostId};

const RESTART_DELAY: Duration = Duration::from_secs(1);
/// How often a process checks whether it is to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How an instance stops.
#[derive(Clone, Copy, Debug)]
pub struct Stop {
    pub begins: Duration,
    pub manner: Manner,
    /// When it is killed, unless it has exited.
    pub deadline: Duration,
}

/// After a drain, the application keeps working for `linger`.
#[derive(Clone, Copy, Debug)]
pub enum Manner {
    Close,
    DrainAndClose {
        linger: Duration,
    },
    DrainAndKill {
        linger: Duration,
    },
    /// As `DrainAndKill`, but the application only reads from the start of the drain.
    DrainAndRead {
        linger: Duration,
    },
}

/// Shared between a process and the scenario.
struct Process {
    application: Application,
    stop: OnceLock<Stop>,
    /// Whether its drain or its close has reported success.
    is_saved: AtomicBool,
    /// Why it has exited.
    exit: OnceLock<String>,
}

enum State {
    StartsAt(Duration),
    Running(Arc<Process>),
    Ended { is_saved: bool },
}

pub struct Instance {
    pub host: HostId,
    options: NodeConfig,
    state: State,
    /// Why its earlier processes have exited.
    pub exits: Vec<String>,
}

impl Instance {
    pub fn new(host: HostId, options: NodeConfig, starts_at: Duration) -> Instance {
        Instance { host, options, state: State::StartsAt(starts_at), exits: Vec::new() }
    }

    /// Starts, restarts or kills its process, if that is due.
    pub fn supervise(&mut self, seed: u64, history: &Arc<Mutex<History>>) {
        let now = machine::elapsed();
        match &self.state {
            State::StartsAt(time) if *time <= now => {
                self.start(Application::new(seed, history.clone()));
            }
            State::Running(process) => match (process.stop.get(), process.exit.get()) {
                (Some(stop), exit) if exit.is_some() || stop.deadline <= now => self.kill(),
                (None, Some(reason)) => {
                    self.exits.push(reason.clone());
                    self.kill();
                    self.state = State::StartsAt(now + RESTART_DELAY);
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn start(&mut self, application: Application) {
        tracing::info!(host = self.host, process = application.id, "starting");
        let process = Arc::new(Process {
            application,
            stop: OnceLock::new(),
            is_saved: AtomicBool::new(false),
            exit: OnceLock::new(),
        });
        self.state = State::Running(process.clone());
        let options = self.options.clone();
        machine::spawn_on(self.host, move || {
            let reason = process.run(options);
            tracing::info!(reason, "exiting");
            process.exit.set(reason).unwrap();
        });
    }

    pub fn stop(&mut self, stop: Stop) {
        tracing::info!(host = self.host, ?stop, "stopping");
        match &self.state {
            State::Running(process) => process.stop.set(stop).unwrap(),
            _ => self.kill(),
        }
    }

    /// Ends the instance at once. Its disk stays.
    pub fn kill(&mut self) {
        match &self.state {
            State::StartsAt(_) => self.state = State::Ended { is_saved: false },
            State::Running(process) => {
                machine::kill(self.host);
                let application = &process.application;
                application.history().processes[application.id].has_ended = true;
                self.state = State::Ended { is_saved: process.is_saved.load(Ordering::Relaxed) };
            }
            State::Ended { .. } => {}
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended { .. })
    }

    /// Whether its process still runs, after a drain that reported success.
    pub fn has_drained(&self) -> bool {
        matches!(&self.state, State::Running(process) if process.is_saved.load(Ordering::Relaxed))
    }

    /// Whether it has ended, after a drain or a close that reported success.
    pub fn is_saved(&self) -> bool {
        matches!(self.state, State::Ended { is_saved: true })
    }

    /// Whether its current process has had a write acknowledged since then.
    pub fn has_written_since(&self, time: Duration) -> bool {
        let State::Running(process) = &self.state else { return false };
        let application = &process.application;
        let history = application.history();
        history.processes[application.id].writes.last().is_some_and(|write| write.invoked > time)
    }
}

impl Process {
    /// Returns why it exits.
    fn run(&self, options: NodeConfig) -> String {
        let node = match Node::start(options).wait() {
            Ok(node) => node,
            Err(error) => return format!("the start has failed: {error}"),
        };
        self.application.start(&node);
        let departed = node.departed();
        loop {
            if let Some(stop) = self.stop.get() {
                thread::sleep(stop.begins.saturating_sub(machine::elapsed()));
                return self.shut_down(&node, stop.manner);
            }
            if departed.is_ready() {
                let reason = departed.wait();
                return format!("the node has departed: {reason:?}, {:?}", node.close());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn shut_down(&self, node: &Node, manner: Manner) -> String {
        if let Manner::DrainAndRead { .. } = manner {
            self.application.stop_writing();
        }
        if let Manner::DrainAndClose { linger }
        | Manner::DrainAndKill { linger }
        | Manner::DrainAndRead { linger } = manner
        {
            let drained = node.drain().wait();
            tracing::info!(?drained);
            if drained.is_ok() {
                self.is_saved.store(true, Ordering::Relaxed);
                let application = &self.application;
                application.history().processes[application.id].drained = Some(machine::elapsed());
            }
            thread::sleep(linger);
        }
        if let Manner::DrainAndKill { .. } | Manner::DrainAndRead { .. } = manner {
            return "killed after its drain".into();
        }
        let closed = node.close();
        self.is_saved.fetch_or(closed.is_ok(), Ordering::Relaxed);
        format!("closed: {closed:?}")
    }
}
