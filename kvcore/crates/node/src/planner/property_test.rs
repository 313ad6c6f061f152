//! Random joins, failures, drains and leader changes. The model checks that no plan gives up a quorum.

use kvcore_types::config::{ClusterConfig, Rescale};

use super::model::Model;
use super::*;

const EVENTS: usize = 30;

struct Run {
    model: Model,
    random: fastrand::Rng,
    ephemeral: bool,
    zones: u64,
    joined: u64,
}

impl Run {
    fn new(seed: u64, members: u64) -> Run {
        let mut random = fastrand::Rng::with_seed(seed);
        let ephemeral = random.bool();
        let zones = random.u64(0..5);
        let partitions = if members > 20 { 64 } else { 1 << random.u16(0..5) };
        let config = ClusterConfig { partitions, vnodes: 2, ..ClusterConfig::default() };
        let model = Model::new(config, ephemeral, (zones > 0).then(|| "0".into()));
        let mut run = Run { model, random, ephemeral, zones, joined: 1 };
        (1..members).for_each(|_| run.join());
        // One round adds only one learner.
        let replicas = run.model.state.members.values().map(|member| member.metadata);
        run.model.metadata.learners = &BTreeSet::from_iter(replicas) - &run.model.metadata.voters;
        run.model.settle(Duration::from_secs(30));
        run
    }

    fn join(&mut self) {
        self.joined += 1;
        let zone = (self.zones > 0).then(|| self.random.u64(0..self.zones).to_string());
        self.model.join(NodeId(self.joined), self.ephemeral, zone);
    }

    /// A member, more often one that holds data.
    fn choose(&mut self) -> NodeId {
        let state = &self.model.state;
        let holder = self.random.bool();
        let members = state.members.keys().copied().filter(|node| !holder || state.holds(*node));
        self.random.choice(Vec::from_iter(members)).unwrap()
    }

    /// Whether the cluster is meant to repair itself: all groups have quorums, and most holders work.
    fn is_repairable(&self) -> bool {
        let model = &self.model;
        let state = &self.model.state;
        let holders =
            state.members.values().filter(|member| !member.dead && state.holds(member.node));
        let mut partitions = state.table.iter().map(|(id, _)| id);
        model.most_work(&model.nodes_of(&model.metadata.voters))
            && model.most_work(&holders.map(|member| member.node).collect_vec())
            && partitions.all(|partition| {
                model.most_work(&model.holders(partition))
                    && model.most_work(&model.targets(partition))
            })
    }

    fn event(&mut self) {
        let node = self.choose();
        match self.random.u8(0..10) {
            0 | 1 => self.join(),
            2..=4 => {
                let failed =
                    if self.random.u8(0..4) == 0 { Liveness::Linked } else { Liveness::Down };
                // A member without replicas that has a link counts as serving.
                let failed = if self.model.state.holds(node) { failed } else { Liveness::Down };
                let before = std::mem::replace(&mut self.model.process(node).liveness, failed);
                if !self.is_repairable() {
                    self.model.process(node).liveness = before;
                }
            }
            5 => self.model.start(node),
            6 | 7 => {
                let working = self.model.state.members.values().filter(|member| member.is_active());
                let enough = working.filter(|member| self.model.works(member.node)).count() > 3;
                if enough && admission::check_leave(&self.model.snapshot(node), node).is_ok() {
                    self.model.commit(Change::Leave { node });
                }
            }
            8 => {
                let leaves = self.model.state.table.layout.leaves().collect_vec();
                let partition = self.random.choice(leaves).unwrap();
                self.model.commit(Change::RequestSplit { partition });
            }
            _ => {
                let replication_factor = self.random.choice([3, 5]);
                self.model.state.rescale(Rescale::new(replication_factor, None, None)).unwrap();
            }
        }
    }

    fn round(&mut self) {
        if self.random.u8(0..8) == 0 {
            self.model.memory = Memory::default();
        }
        let time = self.random.choice([500, 500, 500, 3000, 20_000]).unwrap();
        self.model.round(Duration::from_millis(time));
    }

    fn check_converged(&self) {
        let model = &self.model;
        let state = &self.model.state;
        let wanted = usize::from(state.scaling().replication_factor);
        assert!(model.blocked.is_empty() && state.moves.is_empty(), "{:?}", model.blocked);
        assert!(state.scale.requested.is_empty() && state.scale.splits.is_empty());
        for member in state.members.values() {
            assert!(!member.leaving && member.dead != model.works(member.node), "{member:?}");
        }
        for (partition, placed) in state.table.iter() {
            let holders = model.holders(partition);
            assert_eq!(holders.len(), wanted, "{partition}");
            assert!(
                holders.iter().all(|node| model.works(*node) && !state.is_spare(*node)),
                "{holders:?}"
            );
            assert!(holders.contains(&placed.preferred.unwrap()));
        }
        let voters = model.nodes_of(&model.metadata.voters);
        assert!(voters.len() >= 3 && voters.iter().all(|node| model.works(*node)), "{voters:?}");
    }
}

fn check(seed: u64, members: u64) {
    println!("seed {seed} with {members} members");
    let mut run = Run::new(seed, members);
    for _ in 0..EVENTS {
        run.event();
        (0..run.random.u8(0..4)).for_each(|_| run.round());
    }
    // Enough nodes for the highest replication factor.
    let working = run
        .model
        .state
        .members
        .values()
        .filter(|member| !member.leaving && run.model.works(member.node));
    (working.count()..5).for_each(|_| run.join());
    (0..20).for_each(|_| run.round());
    run.model.settle(run.model.state.tuning.dead_node_timeout());
    run.check_converged();
}

/// The seeds, of which `PLANNER_SEEDS=N` runs N times as many.
fn seeds(count: u64) -> std::ops::Range<u64> {
    0..count * std::env::var("PLANNER_SEEDS").map_or(1, |factor| factor.parse().unwrap())
}

#[test]
fn plans_for_small_clusters_keep_every_quorum_and_converge() {
    seeds(40).for_each(|seed| check(seed, 3 + seed % 10));
}

#[test]
fn plans_for_large_clusters_keep_every_quorum_and_converge() {
    seeds(4).for_each(|seed| check(seed, 50 * (1 + seed % 4)));
}
