//! Rolling upgrade and rollback between an older version and this one lose no data.
//!
//! `make upgrade FROM=commit` builds the older program and runs it; without `UPGRADE_FROM` both are of this
//! version.

use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Direct, Mix, MixPlan, TestEnv, binary, distkv, ensure, eventually, older};

const FLAGS: [&str; 1] = ["--partitions=16"];
const TIMEOUT: Duration = Duration::from_secs(60);
/// Acknowledged writes between two steps.
const PROGRESS: u64 = 50;

struct Scenario {
    cluster: Cluster,
    mix: Mix,
}

impl Scenario {
    /// Restarts a node with another binary. If that rejects the data format, restores the previous binary and
    /// returns false.
    fn replace(&mut self, nth: usize, program: &Path) -> bool {
        self.mix.wait_for_more(PROGRESS, TIMEOUT);
        let node = &mut self.cluster.nodes[nth];
        let before = std::mem::replace(&mut node.program, program.into());
        node.stop_within("TERM", TIMEOUT).assert_success();
        let runs = match node.try_start() {
            Ok(_) => true,
            Err(exit) => {
                exit.assert_refused("Unsupported", &[]);
                println!("{} refuses to roll back: {}", node.label, exit.error());
                node.program = before;
                node.start();
                false
            }
        };
        self.cluster.wait_settled();
        self.mix.wait_for_more(PROGRESS, TIMEOUT);
        self.mix.stats().verdict().unwrap();
        runs
    }

    /// Upgrades a cluster of old nodes and finalizes the upgrade.
    fn finalize(&mut self, old: &Path, env: &TestEnv) {
        let endpoints = self.cluster.endpoints();
        let upgrade = |action| distkv(&["upgrade", action, "--endpoints", &endpoints]);
        assert!(self.replace(0, binary()));
        if upgrade("status").ok().contains("nothing to finalize") {
            return;
        }
        upgrade("finalize").assert_refused("InvalidArgument", &["older version"]);
        distkv(&["health", "--wait", "--endpoints", &endpoints]).ok();
        assert!((1..3).all(|nth| self.replace(nth, binary())));
        upgrade("finalize").ok();
        assert!(!self.replace(1, old), "the old version is locked out");
        let mut late = env.node("late").with(&["--join", &endpoints]);
        late.program = old.into();
        late.fail_to_start().assert_refused("Unsupported", &["feature level"]);
    }
}

#[test]
#[ignore = "long: make test-full"]
fn rolling_upgrade_and_rollback_lose_nothing() {
    let old = older();
    let new = binary();
    let old = match &old {
        Some(old) => {
            println!("from {} to {}", old.display(), new.display());
            old.as_path()
        }
        None => {
            println!("UPGRADE_FROM names no older program: both are {}", new.display());
            new
        }
    };
    let env = TestEnv::new();
    let node = |nth| {
        let mut node = env.node(&format!("node-{nth}"));
        node.program = old.into();
        node
    };
    let cluster = Cluster::bootstrap((0..3).map(node).collect(), &FLAGS);
    let mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("upgrade", 1));
    let mut scenario = Scenario { cluster, mix };
    assert!(scenario.replace(0, new), "the new version reads the old data");
    // Send snapshots between versions in both directions.
    if old != new {
        for (name, program) in [("newer joiner", new), ("older joiner", old)] {
            let mut joiner = env.node(name);
            joiner.program = program.into();
            scenario.cluster.join_and_leave(joiner, &FLAGS, TIMEOUT);
        }
    }
    for nth in 1..3 {
        assert!(scenario.replace(nth, new), "the new version reads the old data");
    }
    // With identical binaries, a rollback would only repeat the upgrade.
    if old != new {
        let back = (0..3).filter(|nth| scenario.replace(*nth, old)).count();
        println!("{back} of 3 rolled back");
        assert_eq!(back, 3, "every node can be rolled back before finalization");
        scenario.finalize(old, &env);
    }
    println!("{}", scenario.mix.stop());
    for node in &scenario.cluster.nodes {
        scenario.mix.check(&Direct::to(&node.address)).unwrap();
    }
}

#[test]
fn a_cluster_cannot_be_created_below_the_level_of_the_previous_release() {
    let env = TestEnv::new();
    let mut node = env.node("node").with(&["--feature-level=17"]);
    node.fail_to_start().assert_refused("InvalidArgument", &["omit it", "lowest=`18`"]);
    let cluster = Cluster::of(&env, 1, &[]);
    let status = distkv(&["upgrade", "status", &cluster.endpoints_flag()]).ok();
    assert!(status.starts_with("feature level 19: nothing to finalize"), "{status}");
}

#[test]
fn finalizing_needs_every_member_and_locks_every_directory() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=1", "--feature-level=18"]);
    let endpoints = cluster.endpoints();
    let upgrade = |action| distkv(&["upgrade", action, "--endpoints", &endpoints, "--timeout=2"]);
    let locked = |cluster: &Cluster| {
        let identities = cluster
            .nodes
            .iter()
            .map(|node| std::fs::read_to_string(node.data_dir.join("identity.json")).unwrap());
        identities.filter(|text| text.contains("\"format\": 20")).count()
    };
    assert!(upgrade("status").ok().starts_with("feature level 18"));
    cluster.nodes[2].kill();
    assert_eq!((upgrade("finalize").code, locked(&cluster)), (Some(1), 0));
    cluster.nodes[2].start();
    eventually(TIMEOUT, "level 19", || {
        let finalized = upgrade("finalize");
        ensure(upgrade("status").stdout.starts_with("feature level 19"), finalized.stderr)
    });
    assert_eq!(locked(&cluster), 3);
    cluster.add(env.node("late"), &[]);
    assert_eq!(locked(&cluster), 4);
}
