//! Decides which participant of a shared store runs the node, and which drains it.
//!
//! A *participant* is a process that has the store open, and the *host* is the one that runs the node. Participants
//! with network settings are the *service*. One without, such as a CLI command, hosts only while the service is absent.
//! It also yields to a participant that gives more settings than it does, so that those are not ignored.
//! The last process of the service to close drains an ephemeral node, and starts it for that if necessary.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel, sync_channel};
use std::thread;
use std::time::Duration;

use kvcore_client::HostedNode;
use kvcore_node::{
    HostOutcome, SharedFile, SharedHost, SharedUsers, Waiting, prepare_owner,
    with_recorded_settings,
};
use kvcore_runtime::os::{Owner, block_signals, no_thread, warn_of_data_at_risk};
use kvcore_types::config::NodeConfig;
use kvcore_types::{ClusterId, Error, Kind, Result};
use tokio::sync::watch;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::config::digest::{self, Digest};
use super::drain::{Drainer, SharedDrain};
use super::node::Node;
use super::participant::{Hosts, Participant, warn_unless_closed};
use super::process::system;

/// How often a participant checks for a free lock or a new host.
pub(super) const POLL: Duration = Duration::from_millis(50);
/// How often a host checks whether a service process has opened the store.
const HOST_POLL: Duration = Duration::from_millis(250);
/// The pause after a failed start, in which another participant may try.
const BACKOFF: Duration = Duration::from_secs(1);
/// Start attempts before a quick failure is reported. A dead host's files are closed one by one, and a forked child
/// that cannot host must leave the lock to another participant.
const TRIES: usize = 4;
/// How long the closing host of an ephemeral node waits for the other processes to close too. That saves a takeover
/// when the whole service stops.
const LINGER: Duration = Duration::from_secs(2);
/// How long after its drain the host may take to stop the node and record the result.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// `inherited` is whether the store was opened before a fork. Also returns what an open waits for.
pub(super) fn start_participant(
    mut options: NodeConfig,
    inherited: bool,
) -> Result<(Participant, Hosts, Waiting)> {
    let dir = options.data_dir.as_deref().unwrap_or("".as_ref()).display();
    let waiting = Waiting::new(format_args!(
        "the node of the shared store to start; the process that runs it logs the cause data_dir=`{dir}`"
    ));
    let reason = waiting.clone();
    let (stop, stopped) = channel();
    let (publish, hosts) = watch::channel(None);
    let (fail, failure) = sync_channel(1);
    let node = Arc::<HostedNode>::default();
    let requests = Arc::new(SharedDrain::new(&options, inherited));
    let handle = Drainer::of_shared_store(requests.clone());
    let hosted = node.clone();
    let drainer = handle.clone();
    let registration = handle.register();
    let run = move || {
        block_signals();
        let mut dir = options.data_dir.clone().unwrap_or_default();
        let opened = prepare_owner(&mut dir).and_then(|owner| {
            owner.assume();
            let file = SharedFile::open(&dir)?;
            let users = Arc::new(SharedUsers::open(file.dir())?);
            requests.open(file.dir(), users.clone()).map(|()| (owner, users, file))
        });
        match opened {
            Ok((owner, users, file)) => {
                options.data_dir = Some(file.dir().to_owned());
                let registers_as_user = options.has_network_settings();
                let initial_outcome = users.outcome();
                let closed = Standby {
                    digest: Digest::new(&options),
                    takeover: Takeover::Unneeded,
                    owner,
                    file,
                    users,
                    options,
                    hosted,
                    requests,
                    drainer,
                    publish,
                    stopped,
                    waiting,
                    registers_as_user,
                    initial_outcome,
                    closed: Ok(()),
                }
                .run();
                if let Err(error) = closed {
                    warn_unless_closed(fail.send(error).map_err(|unsent| unsent.0));
                }
            }
            Err(error) => drop(publish.send_replace(Some(Err(error)))),
        }
        drop(registration);
    };
    let thread = thread::Builder::new().name("distkv-shared".into()).spawn(run);
    let thread = thread.map_err(no_thread)?;
    let participant =
        Participant { failure, stop, thread, node, hosts: hosts.clone(), drainer: handle };
    Ok((participant, hosts, reason))
}

fn recorded_error(code: u32, message: String) -> Error {
    Error::new(Kind::from_code(code).unwrap_or(Kind::Internal), message)
}

/// Whether a participant without network settings makes the host yield, because that lacks some of its settings.
#[derive(Clone, Copy, PartialEq)]
enum Takeover {
    Unneeded,
    /// It registers as a user until it or another participant with those settings hosts.
    Requested,
    /// Its own start has failed, so it must not keep stopping a node that works.
    Abandoned,
}

struct Standby {
    digest: Digest,
    takeover: Takeover,
    owner: Owner,
    file: SharedFile,
    users: Arc<SharedUsers>,
    requests: Arc<SharedDrain>,
    drainer: Arc<Drainer>,
    options: NodeConfig,
    hosted: Arc<HostedNode>,
    publish: watch::Sender<Option<Result<SharedHost>>>,
    stopped: Receiver<()>,
    waiting: Waiting,
    /// Whether this service process registers as a user. After a failed start, it does so only if another one has.
    registers_as_user: bool,
    /// The host's outcome record that existed when this participant started.
    initial_outcome: Option<HostOutcome>,
    /// The result of closing the node as the last process of the service.
    closed: Result<()>,
}

impl Standby {
    /// Returns the result of the node's close, if no process of the service remains.
    fn run(mut self) -> Result<()> {
        let mut failures = 0;
        loop {
            let began = Instant::now();
            let mut pause = POLL;
            let hosted = catch_unwind(AssertUnwindSafe(|| self.try_host()));
            match hosted
                .unwrap_or_else(|_| Err(Error::internal("the shared store's thread panicked")))
            {
                // Without a host, another participant is trying in turn. If that reset the count, none might ever report.
                Ok(()) if self.publish.borrow().is_none() => {}
                Ok(()) => failures = 0,
                Err(error) if error.kind() == Kind::Cancelled => {}
                Err(error) => {
                    failures += 1;
                    let may_be_transient =
                        matches!(error.kind(), Kind::InvalidArgument | Kind::Forked);
                    if !may_be_transient || failures >= TRIES || began.elapsed() >= BACKOFF {
                        self.report(error);
                        pause = BACKOFF;
                    }
                }
            }
            self.file.release();
            if self.stops_within(pause) {
                break;
            }
        }
        let drained = self.drain_if_last();
        self.requests.close();
        self.closed.and(drained)
    }

    /// Hosts the node until the participant stops or yields, or finds the current host.
    fn try_host(&mut self) -> Result<()> {
        if self.registers_as_user || self.takeover == Takeover::Requested {
            self.users.enter();
        }
        let acquired = self.may_host() && self.file.try_acquire()?;
        if let Some(error) = self.failure_of_peer() {
            self.registers_as_user = false;
            self.publish.send_replace(Some(Err(error)));
            return Ok(());
        }
        if !acquired {
            // Registering alone would make a host without network settings yield to a start that may fail again.
            self.registers_as_user = self.registers_as_user
                || (self.options.has_network_settings() && !self.users.is_unused());
            if let Some(host) = self.file.host() {
                self.request_takeover(host.yields && self.digest.extends(&host.settings));
                // A service may bring settings that repair the node, such as `rebuild`.
                let takes_over = host.yields && self.options.has_network_settings();
                match self.users.outcome() {
                    Some(HostOutcome::Departed { code, message }) if !takes_over => {
                        self.announce_departure(recorded_error(code, message));
                    }
                    _ => self.announce(host),
                }
            }
            return Ok(());
        }
        self.request_takeover(false);
        if self.recorded_close().is_some() {
            self.users.set_outcome(None);
        }
        let with_key = with_recorded_settings(self.options.clone())?.checks_os_user();
        let node = self.waiting.suspended(|| self.start_node())?;
        self.registers_as_user = self.options.has_network_settings();
        let hosted = self.hosted.provide(node.local(), || self.host(&node, with_key));
        if hosted.is_ok() && self.closes_last() {
            self.closed = self.drain(&node, self.drainer.time_left());
        } else if let Err(error) = node.stop(None) {
            tracing::warn!(%error, "the node of the shared store did not close cleanly");
        }
        hosted
    }

    fn request_takeover(&mut self, is_needed: bool) {
        match (self.takeover, is_needed) {
            (Takeover::Unneeded, true) if !self.options.has_network_settings() => {
                self.takeover = Takeover::Requested;
            }
            (Takeover::Requested, false) => {
                self.takeover = Takeover::Unneeded;
                self.users.exit();
            }
            _ => {}
        }
    }

    fn start_node(&self) -> Result<Node> {
        let starting = Node::launch(self.options.clone(), false, Some(self.owner.clone()));
        while !starting.is_ready_within(POLL)? {
            if self.stops_within(Duration::ZERO) {
                starting.cancel();
            }
        }
        starting.wait()
    }

    /// A participant without settings does not take over an ephemeral node: that would undo the service's drain.
    fn may_host(&self) -> bool {
        let takes_over = self.publish.borrow().is_some();
        let ephemeral = || {
            with_recorded_settings(self.options.clone()).is_ok_and(|recorded| recorded.ephemeral)
        };
        self.options.has_network_settings()
            || self.takeover == Takeover::Requested
            || (self.users.is_unused() && !(takes_over && ephemeral()))
    }

    /// Tells all participants where the node is, and returns its cluster.
    fn publish_host(&self, node: &Node, with_key: bool) -> Result<ClusterId> {
        let local = node.local();
        let cluster = local.cluster;
        let host = SharedHost {
            cluster,
            node: (local.id)(),
            address: node.address(),
            yields: !self.options.has_network_settings(),
            settings: digest::publish(&with_recorded_settings(self.options.clone())?),
        };
        self.hosted.update(local);
        self.users.set_outcome(None);
        self.file.publish(&host, with_key)?;
        tracing::info!(address = host.address, "this process hosts the shared store");
        self.announce(host);
        Ok(cluster)
    }

    fn host(&self, node: &Node, with_key: bool) -> Result<()> {
        let mut published = self.publish_host(node, with_key)?;
        let departed = node.departed();
        while !self.stops_within(HOST_POLL) {
            if node.cluster() != published {
                published = self.publish_host(node, with_key)?;
            }
            if departed.is_ready_within(Duration::ZERO)? {
                // Each participant then gets the lock in turn, and fails with the same cause.
                self.file.check_in_place()?;
                if let Err(error) = node.departed().wait() {
                    let code = error.kind().code();
                    let outcome = HostOutcome::Departed { code, message: error.to_string() };
                    self.users.set_outcome(Some(&outcome));
                    self.announce_departure(error);
                }
            }
            if self.registers_as_user {
                self.users.enter();
            } else if !self.users.is_unused() {
                tracing::info!("leaving the shared store's node to a process with more settings");
                break;
            }
        }
        Ok(())
    }

    /// For a host that is about to stop: whether no process of the service remains.
    fn closes_last(&self) -> bool {
        self.users.exit();
        let began = Instant::now();
        while !self.users.is_unused() {
            if !self.options.ephemeral {
                return false;
            }
            if began.elapsed() >= LINGER {
                tracing::info!(
                    "another process has the shared store open, and will drain it when it closes"
                );
                return false;
            }
            thread::sleep(POLL);
        }
        true
    }

    /// Closes the node, and records the result for the processes that wait for it.
    fn drain(&self, node: &Node, limit: Duration) -> Result<()> {
        let closed = node.stop(Some(limit));
        let outcome = match &closed {
            Ok(()) => HostOutcome::Drained,
            Err(error) => {
                HostOutcome::Unclean { code: error.kind().code(), message: error.to_string() }
            }
        };
        self.users.set_outcome(self.options.ephemeral.then_some(&outcome));
        closed
    }

    /// The result that the last host has recorded, if it has drained the node or that has failed.
    fn recorded_close(&self) -> Option<Result<()>> {
        match self.users.outcome()? {
            HostOutcome::Drained => Some(Ok(())),
            HostOutcome::Unclean { code, message } | HostOutcome::Departed { code, message } => {
                Some(Err(recorded_error(code, message)))
            }
            HostOutcome::Failed { .. } => None,
        }
    }

    /// For a participant that has stopped: waits for the host's drain, or drains the node itself.
    fn drain_if_last(&self) -> Result<()> {
        self.users.exit();
        let deadline = Instant::now() + self.options.drain_limit().min(self.drainer.time_left());
        let left = || deadline.saturating_duration_since(Instant::now());
        while self.registers_as_user && self.options.ephemeral && self.users.is_unused() {
            match self.file.try_acquire() {
                Ok(true) => {}
                Ok(false) if Instant::now() < deadline + STOP_TIMEOUT => {
                    thread::sleep(POLL);
                    continue;
                }
                Ok(false) => {
                    let cause = "the process that hosts it has not finished in time; check that it is not stopped";
                    return self.undrained(Error::new(Kind::Timeout, cause));
                }
                Err(error) => return self.undrained(error),
            }
            if let Some(closed) = self.recorded_close() {
                return closed;
            }
            if self.requests.is_drained() || !self.file.has_joined() {
                break;
            }
            let mut options = self.options.clone();
            options.start_timeout = left();
            return match Node::launch(options, false, Some(self.owner.clone())).wait() {
                Ok(node) => self.drain(&node, left()),
                Err(error) => self.undrained(error),
            };
        }
        Ok(())
    }

    /// With an archive, a close that succeeds has saved all writes. Without one, a failed drain is only a warning.
    fn undrained(&self, cause: Error) -> Result<()> {
        let message = "the ephemeral node of the shared store was not drained";
        let error = Error::new(cause.kind(), message).because(cause);
        if self.options.archive.location.is_some() {
            return Err(error);
        }
        warn_of_data_at_risk(&error.to_string());
        Ok(())
    }

    fn options_hash(&self) -> u64 {
        xxh3_64(format!("{:?}", self.options).as_bytes())
    }

    /// During the open: why a participant with the same settings has just failed to start the node. Trying in turn would
    /// outlast the timeouts of most. A participant without settings gets the error too, where it would otherwise create a
    /// cluster in a directory that is to join one.
    fn failure_of_peer(&self) -> Option<Error> {
        if matches!(*self.publish.borrow(), Some(Ok(_))) {
            return None;
        }
        let outcome = self.users.outcome();
        let Some(HostOutcome::Failed { options, joins, code, message, .. }) = &outcome else {
            return None;
        };
        let same = self.publish.borrow().is_none()
            && outcome != self.initial_outcome
            && *options == self.options_hash();
        let would_create =
            *joins && !self.options.has_network_settings() && !self.file.has_joined();
        let error = Error::new(Kind::from_code(*code)?, message);
        match would_create {
            true => Some(Error::invalid_argument("the directory's service has failed to join its cluster; start it, or delete the directory").because(error)),
            false => same.then_some(error),
        }
    }

    fn announce(&self, host: SharedHost) {
        if !matches!(&*self.publish.borrow(), Some(Ok(known)) if *known == host) {
            self.publish.send_replace(Some(Ok(host)));
        }
    }

    /// Makes opens and calls fail with the cause, where they would only find the node's port closed.
    fn announce_departure(&self, cause: Error) {
        if !matches!(*self.publish.borrow(), Some(Err(_))) {
            self.publish.send_replace(Some(Err(cause)));
        }
    }

    fn report(&mut self, error: Error) {
        self.registers_as_user = false;
        self.takeover = Takeover::Abandoned;
        self.users.exit();
        if error.kind() != Kind::Forked {
            self.users.set_outcome(Some(&HostOutcome::Failed {
                attempt: system::environment().entropy.next_u64(),
                options: self.options_hash(),
                joins: !self.options.join.is_empty(),
                code: error.kind().code(),
                message: error.to_string(),
            }));
        }
        // An open that fails returns the error instead, and a repeated failure is logged once.
        if matches!(*self.publish.borrow(), Some(Ok(_))) {
            tracing::error!(%error, "cannot take over the shared store; retrying");
        }
        self.publish.send_replace(Some(Err(error)));
    }

    fn stops_within(&self, time: Duration) -> bool {
        self.requests.update();
        let stops = self.stopped.recv_timeout(time) != Err(RecvTimeoutError::Timeout);
        if stops {
            self.requests.begin_close();
        }
        stops
    }
}
