//! A test node: the directory, address and flags that persist across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore::api::{Client, MemberStatus, NodeId, PartitionId, RingStatus, Status};

use crate::binary::binary;
use crate::cli::distkv;
use crate::client::connect;
use crate::direct::Direct;
use crate::environment::unused_address;
use crate::faults::clock::FakeClock;
use crate::faults::network::Network;
use crate::faults::power::FaultyDisk;
use crate::faults::volume::Volume;
use crate::process::{Exit, Process, Ready};

/// Allows for a debug build on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's directory, address and flags, and its process if it has one.
pub struct TestNode {
    /// Its name in messages.
    pub label: String,
    /// Its advertised address.
    pub address: String,
    /// Its listen address, if it is behind a relay.
    pub(crate) backend: Option<String>,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// More flags for its next start.
    pub flags: Vec<String>,
    /// The binary for its next start.
    pub program: PathBuf,
    scratch: PathBuf,
    disk: Option<FaultyDisk>,
    clock: Option<FakeClock>,
    process: Option<Process>,
    ready: Option<Ready>,
    /// Whether the process was spawned and its `ready` line has not been read.
    starting: bool,
    /// Declared after `process`, so that it is unmounted after the process is killed.
    volume: Option<Volume>,
}

impl TestNode {
    pub(crate) fn new(label: &str, scratch: &Path, address: String) -> TestNode {
        TestNode {
            label: label.into(),
            address,
            backend: None,
            data_dir: scratch.join(label),
            flags: Vec::new(),
            program: binary().into(),
            scratch: scratch.into(),
            disk: None,
            clock: None,
            process: None,
            ready: None,
            starting: false,
            volume: None,
        }
    }

    /// Replaces the flags for the next start.
    #[must_use]
    pub fn with(mut self, flags: &[&str]) -> TestNode {
        self.set_flags(flags);
        self
    }

    /// Enables the injection of power failures and disk errors.
    ///
    /// # Panics
    /// If its directory cannot be made.
    #[must_use]
    pub fn with_faulty_disk(mut self) -> TestNode {
        let disk = FaultyDisk::new(&self.scratch.join(format!("{}.power", self.label)));
        self.data_dir = disk.data_dir();
        self.disk = Some(disk);
        self
    }

    /// Gives the node an adjustable wall clock.
    ///
    /// # Panics
    /// If the clock's file cannot be written.
    #[must_use]
    pub fn with_fake_clock(mut self) -> TestNode {
        self.clock = Some(FakeClock::new(&self.scratch.join(format!("{}.time", self.label))));
        self
    }

    /// Its fake wall clock.
    ///
    /// # Panics
    /// If it has none.
    #[track_caller]
    pub fn clock(&self) -> &FakeClock {
        self.clock.as_ref().expect("the node has a fake clock")
    }

    /// Puts the node behind a relay, so that it can be isolated.
    ///
    /// # Panics
    /// If no address is free.
    #[must_use]
    pub fn on_network(mut self, network: &Network) -> TestNode {
        let backend = unused_address();
        network.relay(&self.address, &backend);
        self.backend = Some(backend);
        self
    }

    /// The address that it binds.
    pub fn listen_address(&self) -> &str {
        self.backend.as_ref().unwrap_or(&self.address)
    }

    /// Puts the data directory on `volume`.
    #[must_use]
    pub fn on_volume(mut self, volume: Volume) -> TestNode {
        self.data_dir = volume.path().join("data");
        self.volume = Some(volume);
        self
    }

    /// Its volume.
    ///
    /// # Panics
    /// If it has none.
    #[track_caller]
    pub fn volume(&self) -> &Volume {
        self.volume.as_ref().expect("the node has a volume")
    }

    /// Its faulty disk.
    ///
    /// # Panics
    /// If it has none.
    #[track_caller]
    pub fn disk(&self) -> &FaultyDisk {
        self.disk.as_ref().expect("the node has a faulty disk")
    }

    /// Replaces the flags for the next start.
    pub fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    }

    /// Spawns the process; see [`wait_ready`](Self::wait_ready).
    ///
    /// # Panics
    /// If it already has one.
    #[track_caller]
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "{} has a process", self.label);
        let mut flags = vec![format!("--listen={}", self.listen_address())];
        if self.backend.is_some() {
            flags.push(format!("--advertise={}", self.address));
        }
        if !self.flags.iter().any(|flag| flag.starts_with("--in-memory")) {
            flags.push(format!("--data-dir={}", self.data_dir.display()));
        }
        flags.extend(self.flags.iter().cloned());
        let mut variables = self.disk.as_ref().map(FaultyDisk::environment).unwrap_or_default();
        variables.extend(self.clock.iter().flat_map(FakeClock::environment));
        let log = self.scratch.join(format!("{}.log", self.label));
        self.process = Some(Process::spawn(&self.label, &self.program, &flags, variables, &log));
        self.starting = true;
    }

    /// Waits until the spawned process is ready.
    ///
    /// # Panics
    /// If it fails or times out.
    #[track_caller]
    pub fn wait_ready(&mut self) -> Ready {
        match self.try_wait_ready() {
            Ok(ready) => ready,
            Err(exit) => panic!("{} did not start: {exit:?}", self.label),
        }
    }

    /// Waits until the spawned process is ready or has exited.
    #[track_caller]
    fn try_wait_ready(&mut self) -> Result<Ready, Exit> {
        let outcome = self.process().wait_ready(START_TIMEOUT);
        self.starting = false;
        match &outcome {
            Ok(ready) => {
                assert_eq!(ready.listen, self.listen_address(), "{} listens elsewhere", self.label);
                self.ready = Some(ready.clone());
            }
            Err(_) => self.process = None,
        }
        outcome
    }

    /// Starts a node that may start or refuse to.
    ///
    /// # Errors
    /// If the process exits before it is ready.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn try_start(&mut self) -> Result<Ready, Exit> {
        self.spawn();
        self.try_wait_ready()
    }

    /// Starts a node and waits until it is ready.
    ///
    /// # Panics
    /// If it fails or times out.
    #[track_caller]
    pub fn start(&mut self) -> Ready {
        self.spawn();
        self.wait_ready()
    }

    /// Starts a node that is expected to fail, and returns its exit status and output.
    ///
    /// # Panics
    /// If it becomes ready, or on timeout.
    #[track_caller]
    pub fn fail_to_start(&mut self) -> Exit {
        match self.try_start() {
            Ok(ready) => panic!("{} started: {ready:?}", self.label),
            Err(exit) => exit,
        }
    }

    /// Kills the process with SIGKILL.
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn kill(&mut self) {
        self.process().signal("KILL");
        self.reap();
    }

    /// Kills the process, if any, and discards its unsynced writes.
    ///
    /// # Panics
    /// If the node has no faulty disk, or has not run since the last power cut.
    #[track_caller]
    pub fn lose_power(&mut self) {
        if self.process.is_some() {
            self.kill();
        }
        self.disk().cut_power();
    }

    /// Simulates a power failure that keeps a random subset of the unsynced writes.
    ///
    /// # Panics
    /// As [`lose_power`](TestNode::lose_power).
    #[track_caller]
    pub fn tear_writes(&mut self, seed: u64) {
        if self.process.is_some() {
            self.kill();
        }
        self.disk().tear_writes(seed);
    }

    /// Waits for a process that was sent SIGKILL to be gone.
    #[track_caller]
    pub(crate) fn reap(&mut self) {
        self.process().wait_exit(Duration::from_secs(10));
        self.process = None;
    }

    /// Suspends the process with SIGSTOP until it is [resumed](Self::resume).
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn pause(&mut self) {
        self.process().signal("STOP");
    }

    /// Resumes the process with SIGCONT.
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn resume(&mut self) {
        self.process().signal("CONT");
    }

    /// Sends SIGTERM or SIGINT and waits for the exit. Allows a minute, for a large flush to a shared disk.
    ///
    /// # Panics
    /// If there is no process, or on timeout.
    #[track_caller]
    pub fn stop(&mut self, signal: &str) -> Exit {
        self.stop_within(signal, Duration::from_secs(60))
    }

    /// Like [`stop`](Self::stop), with a custom timeout.
    ///
    /// # Panics
    /// If there is no process, or on timeout.
    #[track_caller]
    pub fn stop_within(&mut self, signal: &str, timeout: Duration) -> Exit {
        self.process().signal(signal);
        self.wait_exit(timeout)
    }

    /// Waits for the process to exit.
    ///
    /// # Panics
    /// If there is no process, or on timeout.
    #[track_caller]
    pub fn wait_exit(&mut self, timeout: Duration) -> Exit {
        let exit = self.process().wait_exit(timeout);
        self.process = None;
        exit
    }

    /// The process id.
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn pid(&self) -> u32 {
        self.expect_process().pid()
    }

    /// The process's stderr so far.
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn stderr(&self) -> String {
        self.expect_process().stderr()
    }

    #[track_caller]
    fn expect_process(&self) -> &Process {
        self.process.as_ref().unwrap_or_else(|| panic!("{} has no process", self.label))
    }

    /// Whether the node has a process, which may have exited.
    pub fn has_process(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    /// The replica ids in the stopped node's directory, by group.
    ///
    /// # Panics
    /// If `distkv inspect` fails.
    #[track_caller]
    pub fn replicas(&self) -> BTreeMap<String, u64> {
        let output = distkv(&["inspect", "--json", &self.data_dir.display().to_string()]).ok();
        let output: serde_json::Value = serde_json::from_str(&output).unwrap();
        let replicas = output["replicas"].as_array().unwrap().iter();
        let named = |one: &serde_json::Value| {
            (one["group"].as_str().unwrap().to_owned(), one["replica"].as_u64().unwrap())
        };
        replicas.map(named).collect()
    }

    /// The number of bytes that the process has logged.
    ///
    /// # Panics
    /// If there is no process.
    #[track_caller]
    pub fn log_bytes(&self) -> u64 {
        self.process.as_ref().expect("a process").stderr_bytes()
    }

    /// The last `ready` line.
    ///
    /// # Panics
    /// If the node was never ready.
    #[track_caller]
    pub fn ready(&self) -> &Ready {
        self.ready.as_ref().expect("the node was started")
    }

    #[track_caller]
    pub(crate) fn process(&mut self) -> &mut Process {
        let label = &self.label;
        self.process.as_mut().unwrap_or_else(|| panic!("{label} has no process"))
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.starting
    }

    pub(crate) fn running(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    /// The node's status.
    ///
    /// # Errors
    /// If the request fails, or another node responds.
    pub fn status(&self) -> Result<Status, String> {
        let status = self.request(|client| client.status().wait())?;
        if self.ready.as_ref().is_some_and(|ready| ready.node != status.node) {
            return Err(format!("{} was asked, but {} answered", self.label, status.node));
        }
        Ok(status)
    }

    /// Checks that the node has a replica of every partition, and none is leaderless or lagging. This holds for a
    /// healthy node if the cluster is no larger than the replication factor.
    ///
    /// # Errors
    /// If the check or the request fails.
    pub fn caught_up(&self) -> Result<(), String> {
        let status = self.status()?;
        let runs_all = status.replicas == usize::from(status.partitions);
        if runs_all && status.lagging + status.leaderless == 0 {
            return Ok(());
        }
        Err(format!("{}: {status:?}", self.label))
    }

    /// The node's view of the members.
    ///
    /// # Errors
    /// If the request fails.
    pub fn members(&self) -> Result<Vec<MemberStatus>, String> {
        self.request(|client| client.members().wait())
    }

    /// The node's view of replica and leader counts, and of the moves in flight.
    ///
    /// # Errors
    /// If the request fails.
    pub fn ring(&self) -> Result<RingStatus, String> {
        self.request(|client| client.ring().wait())
    }

    /// The partitions that the node reports leading.
    ///
    /// # Errors
    /// If the request fails.
    pub fn led_partitions(&self) -> Result<BTreeSet<PartitionId>, String> {
        if self.ready.is_none() {
            return Err(format!("{} was never ready", self.label));
        }
        Direct::to(&self.address)
            .led_partitions(self.id())
            .map_err(|error| format!("{}: {error:?}", self.label))
    }

    /// The node id from the last `ready` line.
    ///
    /// # Panics
    /// If the node was never ready.
    #[track_caller]
    pub fn id(&self) -> NodeId {
        NodeId(u64::from_str_radix(&self.ready().node, 16).unwrap())
    }

    fn request<T>(&self, request: impl Fn(&Client) -> kvcore::api::Result<T>) -> Result<T, String> {
        let response = connect(&self.address).and_then(|client| {
            let response = request(&client);
            client.close();
            response
        });
        response.map_err(|error| format!("{}: {error:?}", self.label))
    }
}
