//! Rolling upgrade and rollback between an older version and this one lose no data.
//!
//! `make upgrade FROM=commit` builds the older program and runs it; without `UPGRADE_FROM` both are of this
//! version.

use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Direct, Mix, MixPlan, Stage, binary, distkv, eventually, older};

const FLAGS: [&str; 1] = ["--partitions=16"];
const TIMEOUT: Duration = Duration::from_secs(60);
/// Acknowledged writes between two steps.
const PROGRESS: u64 = 50;

struct Story {
    cluster: Cluster,
    mix: Mix,
}

impl Story {
    /// Has another program run on that seat. Whether it does; if not, because it cannot read what the last one wrote,
    /// that one is back.
    fn replace(&mut self, nth: usize, program: &Path) -> bool {
        self.mix.wait_for_more(PROGRESS, TIMEOUT);
        let seat = &mut self.cluster.seats[nth];
        let before = std::mem::replace(&mut seat.program, program.into());
        let exit = seat.ask_to_end_within("TERM", TIMEOUT);
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        let runs = match seat.attempt() {
            Ok(_) => true,
            Err(exit) => {
                exit.assert_refused("Unsupported", &[]);
                println!("{} refuses to go back: {}", seat.label, exit.error());
                seat.program = before;
                seat.start();
                false
            }
        };
        self.cluster.wait_settled();
        self.mix.wait_for_more(PROGRESS, TIMEOUT);
        self.mix.figures().verdict().unwrap();
        runs
    }

    /// Upgrades a cluster of old nodes for good.
    fn finalize(&mut self, old: &Path, stage: &Stage) {
        let endpoints = self.cluster.endpoints();
        let upgrade = |action| distkv(&["upgrade", action, "--endpoints", &endpoints]);
        assert!(self.replace(0, binary()));
        if upgrade("status").ok().contains("nothing to finalize") {
            return;
        }
        upgrade("finalize").assert_refused("InvalidArgument", &["older version"]);
        // The TTL lookups of a dump must not fail on older nodes.
        assert!(!distkv(&["dump", "--timeout=20", "--endpoints", &endpoints]).ok().is_empty());
        distkv(&["health", "--wait", "--endpoints", &endpoints]).ok();
        assert!((1..3).all(|nth| self.replace(nth, binary())));
        upgrade("finalize").ok();
        assert!(!self.replace(1, old), "the old version is locked out");
        let mut late = stage.seat("late").with(&["--join", &endpoints]);
        late.program = old.into();
        late.refuse().assert_refused("Unsupported", &["feature level"]);
    }
}

#[test]
#[ignore = "long: make test-full"]
fn versions_run_together_and_nothing_is_lost_there_and_back() {
    let (old, new) = (older(), binary());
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
    let stage = Stage::new();
    let seat = |nth| {
        let mut seat = stage.seat(&format!("node-{nth}"));
        seat.program = old.into();
        seat
    };
    let cluster = Cluster::found((0..3).map(seat).collect(), &FLAGS);
    let mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("upgrade", 1));
    let mut story = Story { cluster, mix };
    assert!(story.replace(0, new), "what the old version wrote is read by the new one");
    // Snapshots between versions, either way.
    if old != new {
        for (name, program) in [("newer guest", new), ("older guest", old)] {
            let mut guest = stage.seat(name);
            guest.program = program.into();
            story.cluster.have_guest(guest, &FLAGS, TIMEOUT);
        }
    }
    for nth in 1..3 {
        assert!(story.replace(nth, new), "what the old version wrote is read by the new one");
    }
    // With one program for both, the way back is the way there.
    if old != new {
        let back = (0..3).filter(|nth| story.replace(*nth, old)).count();
        println!("{back} of 3 went back");
        assert_eq!(back, 3, "every node can be rolled back before finalization");
        story.finalize(old, &stage);
    }
    println!("{}", story.mix.stop());
    for seat in &story.cluster.seats {
        story.mix.check(&Direct::to(&seat.address)).unwrap();
    }
}

#[test]
fn finalizing_needs_every_member_and_locks_every_directory() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=1", "--feature-level=0"]);
    let endpoints = cluster.endpoints();
    let upgrade = |action| distkv(&["upgrade", action, "--endpoints", &endpoints, "--timeout=2"]);
    let locked = |cluster: &Cluster| {
        let identities = cluster
            .seats
            .iter()
            .map(|seat| std::fs::read_to_string(seat.data_dir.join("identity.json")).unwrap());
        identities.filter(|text| text.contains("\"format\": 14")).count()
    };
    assert!(upgrade("status").ok().starts_with("feature level 0"));
    cluster.seats[2].kill();
    assert_eq!((upgrade("finalize").code, locked(&cluster)), (Some(1), 0));
    cluster.seats[2].start();
    eventually(TIMEOUT, "level 13", || {
        let finalized = upgrade("finalize");
        upgrade("status")
            .stdout
            .starts_with("feature level 13")
            .then_some(())
            .ok_or(finalized.stderr)
    });
    assert_eq!(locked(&cluster), 3);
    cluster.add(stage.seat("late"), &[]);
    assert_eq!(locked(&cluster), 4);
}

#[test]
fn coordination_needs_feature_level_4() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=2", "--feature-level=3"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    let run = |arguments: &[&str]| distkv(&[arguments, &["--timeout=20", &at]].concat());
    let expiring = stage.path().join("expiring");
    std::fs::write(&expiring, "b\t2\tttl_ms=600000\n").unwrap();
    let load = ["load", expiring.to_str().unwrap(), "--format=tsv"];
    let lock = ["lock", "job", "--timeout=20", &at, "--", "true"];

    run(&["put", "a", "1"]).ok();
    for refused in
        [&["put", "a", "2", "--ttl=600"][..], &["ttl", "a", "--set=600"], &["watch", "a"], &load]
    {
        run(refused).assert_refused("Unsupported", &["feature level 4"]);
    }
    distkv(&lock).assert_refused("Unsupported", &["feature level 4"]);
    assert_eq!(run(&["dump", "--format=tsv"]).ok(), "a\t1\n");

    run(&["upgrade", "finalize"]).ok();
    assert_eq!(run(&["ttl", "a"]).ok(), "never\n");
    run(&load).ok();
    assert!(run(&["dump", "--format=tsv"]).ok().starts_with("a\t1\nb\t2\tttl_ms="));
    distkv(&lock).ok();
}
