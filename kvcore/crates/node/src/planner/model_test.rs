//! A cluster without Raft, disks or a network: the real metadata and planner, and members that follow the plans.
//!
//! Every round checks the plan against the members' true state, with its own counting.

use kvcore_raft::Voters;
use kvcore_rpc::message::{Pong, RoundTrip};
use kvcore_state::metadata::{NewMember, SplitStep};
use kvcore_types::config::{ClusterConfig, Timers};
use kvcore_types::{ClusterId, ReplicaId};

use super::*;
use crate::health::report::Size;

pub(super) const PARTITION_BYTES: u64 = 1 << 20;

/// A node's process.
pub(super) struct Process {
    pub(super) liveness: Liveness,
    pub(super) started: Instant,
    pub(super) report: Pong,
}

pub(super) struct Model {
    pub(super) state: State,
    pub(super) processes: BTreeMap<NodeId, Process>,
    pub(super) metadata: Voters,
    pub(super) leader: NodeId,
    pub(super) memory: Memory,
    pub(super) now: Instant,
    pub(super) blocked: Vec<(Reason, Blocked)>,
    /// Operations per second, for the partitions that have any.
    pub(super) rates: BTreeMap<PartitionId, u64>,
    /// Whether new replicas never catch up.
    pub(super) has_slow_copies: bool,
}

impl Model {
    /// Node 1, just started, with all partitions.
    pub(super) fn new(config: ClusterConfig, ephemeral: bool, zone: Option<String>) -> Model {
        let mut state = State::default();
        let leader = NodeId(1);
        let founder = new_member(leader, zone.clone());
        let level = kvcore_types::level::SUPPORTED;
        state.change(Change::FoundAt { cluster: ClusterId(1), config, founder, level });
        state.change(Change::Reconfigure { node: leader, zone, weight_milli: 1000, ephemeral });
        let mut model = Model {
            metadata: Voters {
                voters: [state.members[&leader].metadata].into(),
                ..Voters::default()
            },
            state,
            processes: BTreeMap::new(),
            leader,
            memory: Memory::default(),
            now: Instant::now(),
            blocked: Vec::new(),
            rates: BTreeMap::new(),
            has_slow_copies: false,
        };
        model.start(leader);
        model
    }

    pub(super) fn commit(&mut self, change: Change) {
        if let Err(error) = self.state.change(change.clone()).into_result() {
            panic!("{change:?}: {error}");
        }
    }

    pub(super) fn join(&mut self, node: NodeId, ephemeral: bool, zone: Option<String>) {
        let member = new_member(node, zone);
        let replaces = None;
        let level = self.state.level;
        self.commit(match ephemeral {
            true => Change::JoinEphemeral { member, replaces, level },
            false => Change::JoinAt { member, replaces, level },
        });
        self.start(node);
    }

    pub(super) fn start(&mut self, node: NodeId) {
        let first_start = !self.processes.contains_key(&node);
        let newcomer = !self.state.holds(node);
        let room = Some(1 << 40);
        let report = Pong { first_start, newcomer, room, ..Pong::default() };
        self.processes
            .insert(node, Process { liveness: Liveness::Serving, started: self.now, report });
    }

    pub(super) fn process(&mut self, node: NodeId) -> &mut Process {
        self.processes.get_mut(&node).unwrap()
    }

    /// Whether a member's replicas take part in their groups.
    pub(super) fn works(&self, node: NodeId) -> bool {
        self.state.members.contains_key(&node)
            && matches!(self.processes[&node].liveness, Liveness::Serving | Liveness::Relayed)
    }

    pub(super) fn most_work(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().filter(|node| self.works(**node)).count() > nodes.len() / 2
    }

    /// The nodes of metadata replicas. That of a removed member is no member.
    pub(super) fn nodes_of(&self, replicas: &BTreeSet<ReplicaId>) -> Vec<NodeId> {
        let member = |id| self.state.members.values().find(|member| member.metadata == id);
        replicas.iter().map(|id| member(*id).map_or(NodeId(0), |member| member.node)).collect()
    }

    pub(super) fn holders(&self, partition: PartitionId) -> Vec<NodeId> {
        self.state
            .table
            .assignment(partition)
            .unwrap()
            .replicas
            .iter()
            .map(|replica| replica.node)
            .collect()
    }

    pub(super) fn targets(&self, partition: PartitionId) -> Vec<NodeId> {
        self.state.target_replicas(partition).iter().map(|replica| replica.node).collect()
    }

    pub(super) fn snapshot(&self, observer: NodeId) -> Snapshot {
        let state = &self.state;
        let members = || self.state.members.keys().copied();
        let liveness =
            BTreeMap::from_iter(members().map(|node| (node, self.processes[&node].liveness)));
        let report = |node: NodeId| {
            let Process { started, report, .. } = &self.processes[&node];
            let bytes = state.table.replicas_on(node) as u64 * PARTITION_BYTES;
            let held = state.table.iter().filter(|(_, placed)| placed.replica_on(node).is_some());
            let peers = BTreeSet::from_iter(
                held.flat_map(|(_, placed)| &placed.replicas).map(|replica| replica.node),
            );
            let others = peers.into_iter().filter(|peer| *peer != node);
            let round_trips =
                others.map(|other| RoundTrip { node: other.0, microseconds: 100 }).collect();
            let uptime_ms = Some((self.now - *started).as_millis() as u64);
            (node, Pong { uptime_ms, bytes, round_trips, ..report.clone() })
        };
        let led = state.table.iter().filter(|(id, _)| self.most_work(&self.holders(*id)));
        let sizes = led.map(|(id, placed)| {
            let requests = self.rates.get(&id).copied();
            let leader = placed.preferred.unwrap();
            (
                id,
                Size {
                    bytes: PARTITION_BYTES,
                    requests: requests.unwrap_or(0),
                    leader,
                    ..Size::default()
                },
            )
        });
        let working = state.members.values().filter(|member| self.works(member.node));
        Snapshot {
            state: Arc::new(state.clone()),
            observer,
            replica: state.members[&observer].metadata,
            health: members()
                .filter(|node| liveness[node] >= Liveness::Linked)
                .map(report)
                .collect(),
            liveness,
            sizes: sizes.collect(),
            metadata: self.metadata.clone(),
            caught_up: working.map(|member| member.metadata).collect(),
            recently_failed: BTreeSet::new(),
            timers: Timers::default(),
            now: self.now,
        }
    }

    /// Plans once, and lets `time` pass. Returns whether anything happened.
    pub(super) fn round(&mut self, time: Duration) -> bool {
        let before = (self.state.epoch(), self.leader);
        let voters = self.metadata.clone();
        let voting = self.nodes_of(&self.metadata.voters);
        if self.most_work(&voting) {
            let serves = |node: &NodeId| {
                self.works(*node) && self.processes[node].liveness == Liveness::Serving
            };
            if !serves(&self.leader) {
                self.elect(voting.into_iter().find(serves).unwrap());
            }
            self.advance_groups();
            let plan = plan(self.snapshot(self.leader), &mut self.memory);
            self.carry_out(plan);
            self.advance_processes();
        }
        self.now += time;
        before != (self.state.epoch(), self.leader) || voters != self.metadata
    }

    pub(super) fn elect(&mut self, leader: NodeId) {
        self.leader = leader;
        self.memory = Memory::default();
    }

    fn carry_out(&mut self, Plan { changes, voters, blocked }: Plan) {
        assert!(blocked.iter().all(|blocked| blocked.0 != Reason::Refused), "{changes:?}");
        self.blocked = blocked;
        for (change, _) in changes {
            if let Change::RemoveEmpty { node } | Change::Remove { node } = change {
                let votes = self.nodes_of(&self.metadata.voters).contains(&node);
                assert!(!votes && !self.state.holds(node), "{change:?} removes a member in use");
            }
            self.commit(change.clone());
            if let Change::BeginMove { partition, .. } = change {
                let now = self.holders(partition);
                let then = self.targets(partition);
                assert!(
                    self.most_work(&now) && self.most_work(&then),
                    "{change:?}: {now:?} to {then:?}"
                );
                let least = now.len().min(self.state.replication_factor());
                let is_hurried = |node: &NodeId| {
                    self.processes[node].report.hurries || self.state.stop.members.contains(node)
                };
                let may_shrink =
                    now.iter().any(is_hurried) && then.iter().any(|node| self.state.stays(*node));
                assert!(then.len() >= least || may_shrink, "{change:?} shrinks {now:?}");
            }
        }
        match voters {
            None => {}
            Some(VoterStep::AddLearner(learner)) => drop(self.metadata.learners.insert(learner.id)),
            Some(VoterStep::RemoveLearners(ids)) => {
                self.metadata.learners = &self.metadata.learners - &ids
            }
            Some(VoterStep::Transfer { to, .. }) => {
                assert!(self.works(to.node) && self.metadata.voters.contains(&to.id), "{to:?}");
                self.elect(to.node);
            }
            Some(VoterStep::Change(voters)) => {
                let nodes = self.nodes_of(&voters);
                assert!(self.most_work(&nodes) && nodes.contains(&self.leader), "voters {nodes:?}");
                let learners = &(&self.metadata.learners | &self.metadata.voters) - &voters;
                self.metadata = Voters { voters, learners, joint: false };
            }
        }
    }

    /// The partitions' leaders take one step of each move and split.
    fn advance_groups(&mut self) {
        for (partition, step) in self.state.moves.clone() {
            let target_works =
                step.add.is_none_or(|replica| self.works(replica.node) && !self.has_slow_copies);
            if !self.most_work(&self.holders(partition))
                || !self.most_work(&self.targets(partition))
            {
                continue;
            }
            if self.state.bound.contains_key(&partition) {
                self.commit(Change::CommitMove { partition, step });
            } else if target_works {
                let destined = self.state.target_replicas(partition);
                self.commit(Change::Bind { partition, step, destined });
            }
        }
        for (partition, split) in self.state.scale.splits.clone() {
            let step = match self.holders(partition).iter().all(|node| self.works(*node)) {
                _ if split.sealed => SplitStep::Finished,
                true => SplitStep::Sealed,
                false => SplitStep::Cancelled,
            };
            self.commit(Change::AdvanceSplit { partition, split: split.id, step });
        }
    }

    /// New members become ready, and drained ones close.
    fn advance_processes(&mut self) {
        let voting = self.nodes_of(&self.metadata.voters);
        let mut snapshot = None;
        for member in self.state.members.clone().into_values() {
            let node = member.node;
            self.process(node).report.closing =
                member.leaving && !self.state.holds(node) && !voting.contains(&node);
            if self.works(node) && self.processes[&node].report.newcomer {
                let snapshot = snapshot.get_or_insert_with(|| self.snapshot(node));
                snapshot.observer = node;
                let up = snapshot.reached(Liveness::Relayed);
                self.process(node).report.newcomer = admission::can_repair(snapshot, &up, false);
            }
        }
    }

    /// Runs until nothing has happened for `quiet`.
    pub(super) fn settle(&mut self, quiet: Duration) {
        let mut step = Duration::ZERO;
        let mut last_change = self.now;
        for _ in 0..2000 {
            // Idle time passes in longer steps.
            step = (step * 2).clamp(Duration::from_millis(500), Duration::from_secs(60));
            let planned_at = self.now;
            if self.round(step) {
                step = Duration::ZERO;
                last_change = self.now;
            } else if planned_at - last_change >= quiet {
                return;
            }
        }
        panic!("the plans do not converge: {:?}", self.state);
    }
}

fn new_member(node: NodeId, zone: Option<String>) -> NewMember {
    NewMember { node, address: node.to_string(), zone, weight_milli: 1000 }
}
