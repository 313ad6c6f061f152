//! An isolated node does not disrupt the cluster, and rejoins without deposing the current leaders.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster::{
    Cluster, Direct, Load, Network, Plan, TestEnv, TestNode, ensure, eventually, retrying_client,
    throughout,
};
use kvcore::api::PartitionId;

const BALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(60);
/// A failed leadership transfer is retried after 3 s.
const STABLE_FOR: Duration = Duration::from_secs(4);

/// The partitions that each node leads.
fn led(cluster: &Cluster, nodes: &[usize]) -> Result<Vec<BTreeSet<PartitionId>>, String> {
    nodes.iter().map(|nth| cluster.nodes[*nth].led_partitions()).collect()
}

/// Waits until each node leads its preferred number of partitions, for long enough that no transfer is pending.
#[track_caller]
fn wait_preferred(cluster: &Cluster) {
    let all: Vec<usize> = (0..cluster.nodes.len()).collect();
    let mut last = Vec::new();
    let mut since = Instant::now();
    eventually(TIMEOUT, "the preferred leaders to lead", || {
        let now = led(cluster, &all)?;
        let members = cluster.nodes[0].members()?;
        let prefer = |node: &TestNode| {
            let member = members.iter().find(|member| member.id == node.ready().node);
            member.map(|member| member.leaders)
        };
        let preferred = cluster.nodes.iter().zip(&now).all(|(s, led)| prefer(s) == Some(led.len()));
        if now != last {
            last = now;
            since = Instant::now();
        }
        ensure(preferred && since.elapsed() > STABLE_FOR, format!("{last:?}, {members:?}"))
    });
}

#[test]
#[ignore = "long: make test-full"]
fn an_isolated_node_forces_no_election() {
    let env = TestEnv::new();
    let network = Network::default();
    let nodes = env.nodes(3).map(|node| node.on_network(&network));
    let cluster = Cluster::bootstrap(nodes.collect(), &["--partitions=16"]);
    for nth in 0..3 {
        cluster.wait_balanced(BALANCE_TIMEOUT);
        wait_preferred(&cluster);
        let others: Vec<usize> = (0..3).filter(|other| *other != nth).collect();
        let endpoints = others.iter().map(|other| cluster.nodes[*other].address.as_str());
        let load = Load::start(
            retrying_client(&endpoints.collect::<Vec<_>>().join(",")),
            Plan::endless(&format!("without {nth}")),
        );
        let before = led(&cluster, &others).unwrap();
        let metadata = cluster.nodes[others[0]].status().unwrap().metadata_leader;
        // A leader that saw a higher term would step down.
        let undisturbed = || {
            let now = led(&cluster, &others)?;
            let unchanged = before.iter().zip(&now).all(|(before, now)| before.is_subset(now));
            ensure(unchanged, format!("{before:?} before, {now:?} now"))
        };

        network.isolate(&cluster.nodes[nth]);
        throughout(Duration::from_secs(6), "the other leaders are unchanged", undisturbed);
        eventually(TIMEOUT, "the others to lead the rest", || match led(&cluster, &others)? {
            led if led.iter().map(BTreeSet::len).sum::<usize>() == 16 => Ok(()),
            led => Err(format!("{led:?}")),
        });
        load.wait_for_more(50, TIMEOUT);
        assert!(cluster.nodes[nth].status().is_err(), "it is unreachable");

        network.heal();
        throughout(Duration::from_secs(4), "the other leaders are unchanged", undisturbed);
        eventually(TIMEOUT, "it to follow again", || cluster.nodes[nth].caught_up());
        undisturbed().unwrap();
        if metadata != Some(cluster.nodes[nth].ready().node.clone()) {
            let now = cluster.nodes[others[0]].status().unwrap().metadata_leader;
            assert_eq!(now, metadata, "the metadata leader is unchanged");
        }
        let write_log = load.stop();
        write_log.check(&Direct::to(&cluster.nodes[nth].address)).unwrap();
    }
}
