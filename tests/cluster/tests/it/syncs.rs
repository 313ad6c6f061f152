//! Omits each sync in turn and checks that a power failure exposes the omission.
//!
//! This shows that the power failure tests would catch a missing sync. It uses a single node, which no peer can
//! repair. An omission shows as data loss or a refusal to start. Snapshot syncs need two nodes: `snapshot_syncs.rs`.
//!
//! Omitting one of these syncs alone is not observable here:
//!
//! - The new directory entries `log`, `state` and `snapshots`: writing the identity syncs the same directory before
//!   anything is acknowledged.
//! - A zero-filled spare segment: this sync only saves time later. Segment data is synced when it is written.
//! - The log directory on open: starting a segment syncs it too, before anything is acknowledged.
//! - Freeing segments: these syncs are needed, but the window is too short to hit from here. The tests in
//!   `kvcore/crates/storage/src/wal/` cover every crash point on a simulated disk.
//! - RocksDB's informational `OPTIONS` file, and its `IDENTITY`.

use std::time::Duration;

use cluster::{Direct, Mix, MixPlan, Ready, TestEnv, TestNode, distkv, ensure, eventually};

use crate::support::wait_for_faults;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The result after a power failure.
#[derive(Debug)]
#[expect(dead_code, reason = "only printed")]
pub enum Outcome {
    Intact,
    Loss(String),
    Refusal(String),
}

/// A node that will lose power, and the identity and writes that must survive.
struct Fixture {
    node: TestNode,
    ready: Option<Ready>,
    mix: Option<Mix>,
}

/// The steps up to the power failure. `rules` omit some syncs.
type Scenario = fn(&mut Fixture, rules: &[&str]);

impl Fixture {
    /// Starts the node with these fault rules.
    #[track_caller]
    fn start(&mut self, partitions: u32, rules: &[&str]) {
        self.node.disk().set_rules(rules);
        // The smallest log is compacted soonest.
        let partitions = format!("--partitions={partitions}");
        self.node.set_flags(&[&partitions, "--log-budget=64MiB", "--start-timeout=20"]);
        self.ready = Some(self.node.start());
    }

    /// Starts the load if necessary, and waits for `writes` more acknowledged writes.
    #[track_caller]
    fn write(&mut self, writes: u64) {
        let timeout = Duration::from_secs(2);
        // One writer per in-flight entry of a partition, so that writes are not batched.
        let plan = MixPlan { timeout, writers: 4, ..MixPlan::seeded("sync", 1) };
        let mix = self.mix.get_or_insert_with(|| Mix::start(&self.node.address, plan));
        mix.wait_for_more(writes, TIMEOUT);
    }

    /// Stops the load, then shuts the node down cleanly.
    #[track_caller]
    fn close(&mut self) {
        if let Some(mix) = &mut self.mix {
            mix.stop();
        }
        self.node.stop_within("TERM", TIMEOUT).assert_success();
    }

    /// Cuts the power, restarts the node and verifies its data.
    #[track_caller]
    fn recover(&mut self) -> Outcome {
        self.node.lose_power();
        if let Some(mix) = &mut self.mix {
            mix.stop();
        }
        self.node.disk().set_rules(&[]);
        let ready = match self.node.try_start() {
            Ok(ready) => ready,
            // Other failures, such as a start timeout, are no evidence of a missing sync.
            Err(exit) if exit.error().starts_with("Corruption") => {
                return Outcome::Refusal(exit.error().into());
            }
            Err(exit) => panic!("{exit:?}"),
        };
        if let Some(before) = &self.ready
            && *before != ready
        {
            return Outcome::Loss(format!("{before:?} is now {ready:?}"));
        }
        if let Some(mix) = &self.mix
            && let Err(loss) = mix.check(&Direct::to(&self.node.address))
        {
            return Outcome::Loss(loss);
        }
        distkv(&["put", "after", "all", "--timeout=20", "--endpoints", &self.node.address]).ok();
        Outcome::Intact
    }
}

fn run(scenario: Scenario, rules: &[&str]) -> Outcome {
    let env = TestEnv::new();
    let mut fixture =
        Fixture { node: env.node("alone").with_faulty_disk(), ready: None, mix: None };
    scenario(&mut fixture, rules);
    fixture.recover()
}

#[track_caller]
fn fails_without(rule: &str, scenario: Scenario) {
    let found = run(scenario, &[rule]);
    println!("{rule}: {found:?}");
    assert!(!matches!(found, Outcome::Intact), "`{rule}` had no effect");
}

fn in_the_middle_of_a_load(fixture: &mut Fixture, rules: &[&str]) {
    fixture.start(4, rules);
    fixture.write(300);
    assert!(rules.is_empty() || fixture.node.disk().hits() > 0);
}

fn after_a_close(fixture: &mut Fixture, rules: &[&str]) {
    fixture.start(4, rules);
    fixture.write(300);
    fixture.close();
    assert!(rules.is_empty() || fixture.node.disk().hits() > 0);
}

/// Some writes exist only in the state, no longer in the log.
fn after_log_compaction(fixture: &mut Fixture, rules: &[&str]) {
    fixture.start(1, &[rules, &["quick sync *"]].concat());
    fixture.write(1);
    let first = fixture.node.data_dir.join("log/0000000000000001.log");
    eventually(5 * TIMEOUT, "the first segment to be freed", || {
        if first.exists() { Err(fixture.mix.as_ref().unwrap().stats()) } else { Ok(()) }
    });
    fixture.close();
}

/// The first log segment exists, but is empty.
fn before_the_first_batch(fixture: &mut Fixture, rules: &[&str]) {
    fixture.node.disk().set_rules(&[rules, &["stall sync */log/*.log"]].concat());
    fixture.node.spawn();
    eventually(TIMEOUT, "the first segment", || {
        let path = fixture.node.data_dir.join("log/0000000000000001.log");
        ensure(path.exists(), "no segment")
    });
    wait_for_faults(&fixture.node, 1 + rules.len());
}

/// The process dies before syncing its last batch, and the next one appends after that batch. The power fails
/// before the short old segment is durably deleted.
fn after_a_kill_before_a_sync(fixture: &mut Fixture, rules: &[&str]) {
    fixture.start(4, &[]);
    fixture.write(300);
    fixture.node.disk().set_rules(&["stall sync */log/*.log"]);
    wait_for_faults(&fixture.node, 1);
    fixture.node.kill();
    fixture.start(4, &[rules, &["stall sync */log distkv-wal-keep"]].concat());
    fixture.write(50);
}

#[test]
fn nothing_is_lost_with_all_syncs() {
    for (name, scenario) in [
        ("in the middle of a load", in_the_middle_of_a_load as Scenario),
        ("after a close", after_a_close),
        ("after log compaction", after_log_compaction),
        ("before the first batch", before_the_first_batch),
        ("after a kill before a sync", after_a_kill_before_a_sync),
    ] {
        let found = run(scenario, &[]);
        assert!(matches!(found, Outcome::Intact), "{name}: {found:?}");
    }
}

#[test]
fn log_batches_are_synced() {
    fails_without("drop sync */log/*.log", in_the_middle_of_a_load);
}

#[test]
#[ignore = "long: make test-full"]
fn the_log_directory_is_synced() {
    fails_without("drop sync */log", in_the_middle_of_a_load);
}

#[test]
#[ignore = "long: make test-full"]
fn a_segment_header_is_synced_before_the_rename() {
    fails_without("drop sync */log/*.tmp", before_the_first_batch);
}

#[test]
#[ignore = "long: make test-full"]
fn the_last_batch_is_synced_on_recovery() {
    fails_without("drop sync */log/*.log distkv-node", after_a_kill_before_a_sync);
}

#[test]
#[ignore = "long: make test-full"]
fn the_identity_is_synced() {
    fails_without("drop sync */identity.new", in_the_middle_of_a_load);
}

#[test]
#[ignore = "long: make test-full"]
fn the_data_directory_is_synced() {
    fails_without("drop sync /data", in_the_middle_of_a_load);
}

#[test]
#[ignore = "long: make test-full"]
fn state_tables_are_synced() {
    fails_without("drop sync */state/*.sst", after_a_close);
}

#[test]
#[ignore = "long: make test-full"]
fn the_state_manifest_is_synced() {
    fails_without("drop sync */state/MANIFEST-*", after_a_close);
}

/// RocksDB writes `CURRENT` as a `.dbtmp` file first.
#[test]
#[ignore = "long: make test-full"]
fn the_pointer_to_the_manifest_is_synced() {
    fails_without("drop sync */state/*.dbtmp", after_a_close);
}

#[test]
#[ignore = "long: make test-full"]
fn the_state_directory_is_synced() {
    fails_without("drop sync */state", after_log_compaction);
}
