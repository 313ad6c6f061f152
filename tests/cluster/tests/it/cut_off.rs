//! An isolated node does not disrupt the cluster, and rejoins without deposing the current leaders.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster::{Cluster, Direct, Load, Network, Plan, Seat, Stage, eventually, patient, throughout};
use kvcore::api::PartitionId;

const EVEN: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(60);
/// A leader that was asked to hand over, and could not, is asked again after 3 s.
const AT_REST: Duration = Duration::from_secs(4);

/// What each of these nodes leads.
fn led(cluster: &Cluster, nodes: &[usize]) -> Result<Vec<BTreeSet<PartitionId>>, String> {
    nodes.iter().map(|nth| cluster.seats[*nth].led()).collect()
}

/// Waits until every node leads what prefers it: as many partitions as do, and for so long the same ones that nobody is
/// still to hand one over.
#[track_caller]
fn wait_preferred(cluster: &Cluster) {
    let all: Vec<usize> = (0..cluster.seats.len()).collect();
    let (mut last, mut since) = (Vec::new(), Instant::now());
    eventually(PATIENCE, "every node to lead what prefers it", || {
        let (now, members) = (led(cluster, &all)?, cluster.seats[0].members()?);
        let prefer = |seat: &Seat| {
            let member = members.iter().find(|member| member.id == seat.ready().node);
            member.map(|member| member.leaders)
        };
        let preferred = cluster.seats.iter().zip(&now).all(|(s, led)| prefer(s) == Some(led.len()));
        if now != last {
            (last, since) = (now, Instant::now());
        }
        match preferred && since.elapsed() > AT_REST {
            true => Ok(()),
            false => Err(format!("{last:?}, {members:?}")),
        }
    });
}

#[test]
#[ignore = "long: make test-full"]
fn a_node_that_merely_lost_its_own_link_starts_no_election() {
    let stage = Stage::new();
    let network = Network::default();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).on_network(&network));
    let cluster = Cluster::found(seats.collect(), &["--partitions=16"]);
    for nth in 0..3 {
        cluster.wait_even(EVEN);
        wait_preferred(&cluster);
        let others: Vec<usize> = (0..3).filter(|other| *other != nth).collect();
        let endpoints = others.iter().map(|other| cluster.seats[*other].address.as_str());
        let load = Load::start(
            patient(&endpoints.collect::<Vec<_>>().join(",")),
            Plan::endless(&format!("without {nth}")),
        );
        let before = led(&cluster, &others).unwrap();
        let metadata = cluster.seats[others[0]].status().unwrap().metadata_leader;
        // Whoever had a term of another one forced upon it would lead nothing until it is elected again.
        let undisturbed = || {
            let now = led(&cluster, &others)?;
            let still = before.iter().zip(&now).all(|(before, now)| before.is_subset(now));
            if still { Ok(()) } else { Err(format!("{before:?} before, {now:?} now")) }
        };

        network.cut(&cluster.seats[nth]);
        throughout(Duration::from_secs(6), "what they led the others lead", undisturbed);
        eventually(PATIENCE, "the others to lead the rest", || match led(&cluster, &others)? {
            led if led.iter().map(BTreeSet::len).sum::<usize>() == 16 => Ok(()),
            led => Err(format!("{led:?}")),
        });
        load.wait_for_more(50, PATIENCE);
        assert!(cluster.seats[nth].status().is_err(), "nobody hears it");

        network.mend();
        throughout(Duration::from_secs(4), "what they led the others lead", undisturbed);
        eventually(PATIENCE, "it to follow again", || cluster.seats[nth].whole());
        undisturbed().unwrap();
        if metadata != Some(cluster.seats[nth].ready().node.clone()) {
            let now = cluster.seats[others[0]].status().unwrap().metadata_leader;
            assert_eq!(now, metadata, "nor is the map led by another one");
        }
        let ledger = load.stop();
        ledger.check(&Direct::to(&cluster.seats[nth].address)).unwrap();
    }
}
