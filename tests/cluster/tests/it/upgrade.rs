//! Nodes of an older version and of this one make one cluster, while one after the other is replaced: nothing is lost, on
//! the way there and on the way back.
//!
//! `make upgrade FROM=commit` builds the older program and runs it; without `UPGRADE_FROM` both are of this version.

use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Direct, Mix, MixPlan, Stage, binary, older};

const FLAGS: [&str; 1] = ["--partitions=16"];
const PATIENCE: Duration = Duration::from_secs(60);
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
        self.mix.wait_for_more(PROGRESS, PATIENCE);
        let seat = &mut self.cluster.seats[nth];
        let before = std::mem::replace(&mut seat.program, program.into());
        let exit = seat.ask_to_end_within("TERM", PATIENCE);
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
        self.mix.wait_for_more(PROGRESS, PATIENCE);
        self.mix.figures().verdict().unwrap();
        runs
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
            story.cluster.have_guest(guest, &FLAGS, PATIENCE);
        }
    }
    for nth in 1..3 {
        assert!(story.replace(nth, new), "what the old version wrote is read by the new one");
    }
    // With one program for both, the way back is the way there.
    if old != new {
        let back = (0..3).filter(|nth| story.replace(*nth, old)).count();
        println!("{back} of 3 went back");
    }
    println!("{}", story.mix.stop());
    for seat in &story.cluster.seats {
        story.mix.check(&Direct::to(&seat.address)).unwrap();
    }
}
