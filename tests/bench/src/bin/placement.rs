//! Computes placement and metadata costs for clusters of 10, 100 and 1,000 nodes.
//!
//! No cluster is started. The program computes placements as nodes join and leave, encodes the cluster metadata,
//! and derives traffic from the timer periods. It prints two tables and checks that few replicas move (only
//! where nodes have enough replicas to judge) and that no node is overloaded.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::Verdict;
use clap::Parser;
use kvcore_state::metadata::{Change, Member, State, write_state};
use kvcore_state::placement::{Assignment, Replica, Table, Weighted, target};
use kvcore_storage::engine::Batch;
use kvcore_types::config::{ClusterConfig, Timers};
use kvcore_types::{ClusterId, Epoch, Layout, NodeId, PartitionId, ReplicaId, level};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

const REPLICATION_FACTOR: u8 = 3;
const VNODES: u32 = 64;
/// Movement is not checked with fewer replicas per node. A single replica then dominates the ratio, and when the
/// integer load bound drops by one, many nodes exceed it at once.
const MIN_REPLICAS_PER_NODE: f64 = 10.0;
/// The guarantees: replicas moved relative to the minimum, and a node's replicas above 1.10 times its share.
const MAX_MOVED_RATIO: f64 = 1.25;
const MAX_EXCESS: f64 = 1.0;
/// The interval of liveness pings to each peer (`node::liveness`).
const PING: Duration = Duration::from_millis(500);
/// openraft's memory per idle replica, measured at 64 and 256 groups.
const REPLICA_MB: (f64, f64) = (0.2, 0.3);

/// Computes placement and metadata costs.
#[derive(Parser)]
struct CommandLine {
    /// Membership changes per cluster, alternating joins and leaves
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(2..))]
    changes: u16,
    /// Cluster sizes, at least 3
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000",
          value_parser = clap::value_parser!(u16).range(3..))]
    nodes: Vec<u16>,
    /// Partition counts
    #[arg(long, value_delimiter = ',', default_value = "64,256,1024,4096",
          value_parser = clap::value_parser!(u16).range(1..))]
    partitions: Vec<u16>,
    /// Print JSON: one object for each combination
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let sizes =
        args.nodes.iter().flat_map(|nodes| args.partitions.iter().map(move |count| (nodes, count)));
    let rows: Vec<Costs> = sizes
        .map(|(nodes, partitions)| Costs::compute(usize::from(*nodes), *partitions, args.changes))
        .collect();
    if args.json {
        println!("{}", serde_json::to_string_pretty(&rows).unwrap());
        return if rows.iter().all(Costs::within_bounds) {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        };
    }
    print(&rows);
    let max = |figure: fn(&Costs) -> f64, rows: &mut dyn Iterator<Item = &Costs>| {
        rows.map(figure).fold(f64::MIN, f64::max)
    };
    let moved = max(|row| row.moved_over_minimum, &mut rows.iter().filter(|row| row.enough));
    let excess = max(|row| row.beyond, &mut rows.iter());
    let mut verdict = Verdict::default();
    verdict.require_at_most("replicas moved, relative to the minimum", moved, MAX_MOVED_RATIO);
    verdict.require_at_most("a node's replicas above 1.10 x its share", excess, MAX_EXCESS);
    verdict.code()
}

/// The costs for one node and partition count.
#[derive(Serialize)]
struct Costs {
    nodes: usize,
    partitions: u16,
    /// The mean, and whether it reaches `MIN_REPLICAS_PER_NODE`.
    #[serde(rename = "replicas_a_node")]
    replicas_per_node: f64,
    enough: bool,
    /// The median time to compute a target placement.
    join_ms: f64,
    leave_ms: f64,
    /// Replicas moved relative to the minimum: a joining node's share, or a leaving node's replicas.
    #[serde(rename = "moved_over_least")]
    moved_over_minimum: f64,
    /// The highest such ratio of a single change.
    moved_at_worst: f64,
    /// The highest replica count of a node relative to the mean, and its excess over 1.10 times the mean.
    heaviest_over_average: f64,
    beyond: f64,
    /// The highest preferred-leader count of a node, relative to the mean.
    leaders_over_average: f64,
    /// The size of the cluster metadata, and the time that each node takes to copy and diff it per change.
    state_bytes: usize,
    state_ms: f64,
    /// The largest metadata log entry of a move.
    change_bytes: usize,
    /// Metadata changes: one for the member, three per move, and one per new preferred leader.
    #[serde(rename = "changes_a_join")]
    changes_per_join: f64,
    /// Sent by the metadata leader to all followers.
    #[serde(rename = "sent_a_join_bytes")]
    sent_bytes_per_join: f64,
    /// Metadata written by each node.
    #[serde(rename = "stored_a_join_bytes")]
    stored_bytes_per_join: f64,
    /// Connections per node.
    links: usize,
    /// Pings per second that a node sends, and also receives.
    pings: f64,
    /// Heartbeats per second that a node sends, and also receives, when no group is quiescent.
    heartbeats: f64,
    /// Additional heartbeats per second from the metadata leader.
    metadata_heartbeats: f64,
    /// The range of replica memory per node.
    memory_mb: (f64, f64),
}

impl Costs {
    fn compute(nodes: usize, partitions: u16, changes: u16) -> Costs {
        let mut cluster = Cluster::bootstrap(nodes, partitions);
        let mut stats = Stats::default();
        for change in 0..changes {
            // Alternating keeps the cluster size stable.
            if change % 2 == 0 { cluster.join(&mut stats) } else { cluster.leave(&mut stats) }
        }
        let all = f64::from(partitions) * f64::from(REPLICATION_FACTOR);
        let share = all / nodes as f64;
        let state = cluster.state();
        let state_bytes = state.encode().unwrap().len();
        let (stored_bytes, state_ms) = stored(&state);
        let change_bytes = change_bytes(&state);
        let others = (nodes - 1) as f64;
        let heartbeats = 1.0 / Timers::default().heartbeat.as_secs_f64();
        let joins = stats.joins.len() as f64;
        let changes_per_join = 1.0 + (3 * stats.join_moves + stats.join_leaders) as f64 / joins;
        Costs {
            nodes,
            partitions,
            replicas_per_node: share,
            enough: share >= MIN_REPLICAS_PER_NODE,
            join_ms: median_ms(&mut stats.joins),
            leave_ms: median_ms(&mut stats.leaves),
            moved_over_minimum: stats.moved as f64 / stats.minimum,
            moved_at_worst: stats.moved_at_worst,
            heaviest_over_average: stats.heaviest,
            beyond: stats.excess.unwrap(),
            leaders_over_average: stats.leaders,
            state_bytes,
            state_ms,
            change_bytes,
            changes_per_join,
            sent_bytes_per_join: changes_per_join * change_bytes as f64 * others,
            stored_bytes_per_join: changes_per_join * stored_bytes as f64,
            links: nodes - 1,
            pings: others / PING.as_secs_f64(),
            heartbeats: all * (1.0 - 1.0 / f64::from(REPLICATION_FACTOR)) / nodes as f64
                * heartbeats,
            metadata_heartbeats: others * heartbeats,
            memory_mb: (share * REPLICA_MB.0, share * REPLICA_MB.1),
        }
    }

    fn within_bounds(&self) -> bool {
        self.beyond <= MAX_EXCESS && (!self.enough || self.moved_over_minimum <= MAX_MOVED_RATIO)
    }
}

/// Statistics over all joins and leaves.
#[derive(Default)]
struct Stats {
    /// The times to compute each target placement.
    joins: Vec<Duration>,
    leaves: Vec<Duration>,
    /// Replicas and preferred leaders that changed at joins.
    join_moves: usize,
    join_leaders: usize,
    moved: usize,
    minimum: f64,
    moved_at_worst: f64,
    heaviest: f64,
    excess: Option<f64>,
    leaders: f64,
}

/// A model cluster that reaches each target placement instantly.
struct Cluster {
    rng: SmallRng,
    members: Vec<Weighted>,
    nodes: Vec<Vec<NodeId>>,
    preferred: Vec<Option<NodeId>>,
}

impl Cluster {
    fn bootstrap(nodes: usize, partitions: u16) -> Cluster {
        let mut cluster = Cluster {
            rng: SmallRng::seed_from_u64(nodes as u64),
            members: Vec::new(),
            nodes: vec![Vec::new(); usize::from(partitions)],
            preferred: vec![None; usize::from(partitions)],
        };
        cluster.members = (0..nodes).map(|_| cluster.new_member()).collect();
        cluster.rebalance();
        cluster
    }

    fn new_member(&mut self) -> Weighted {
        Weighted { node: NodeId(self.rng.random()), weight_milli: 1000, zone: None }
    }

    fn join(&mut self, stats: &mut Stats) {
        let member = self.new_member();
        self.members.push(member);
        let (elapsed, moved, leaders) = self.rebalance();
        stats.joins.push(elapsed);
        stats.join_moves += moved;
        stats.join_leaders += leaders;
        self.record(stats, moved, self.share());
    }

    fn leave(&mut self, stats: &mut Stats) {
        let leaver = self.members.remove(self.rng.random_range(0..self.members.len())).node;
        let held = self.nodes.iter().filter(|nodes| nodes.contains(&leaver)).count();
        let (elapsed, moved, _) = self.rebalance();
        stats.leaves.push(elapsed);
        self.record(stats, moved, held as f64);
    }

    /// Applies the target placement. Returns the time to compute it, the replicas moved and the leaders changed.
    fn rebalance(&mut self) -> (Duration, usize, usize) {
        let started = Instant::now();
        let target =
            target(&self.nodes, &self.preferred, &self.members, REPLICATION_FACTOR, VNODES);
        let elapsed = started.elapsed();
        let mut moved = 0;
        let mut leaders = 0;
        let goals = target.partitions.into_iter();
        for ((held, leader), goal) in self.nodes.iter_mut().zip(&mut self.preferred).zip(goals) {
            moved += goal.nodes.iter().filter(|node| !held.contains(node)).count();
            leaders += usize::from(*leader != goal.preferred);
            *held = goal.nodes;
            *leader = goal.preferred;
        }
        (elapsed, moved, leaders)
    }

    fn share(&self) -> f64 {
        self.nodes.len() as f64 * f64::from(REPLICATION_FACTOR) / self.members.len() as f64
    }

    fn record(&self, stats: &mut Stats, moved: usize, minimum: f64) {
        stats.moved += moved;
        stats.minimum += minimum;
        if moved > 0 {
            stats.moved_at_worst = stats.moved_at_worst.max(moved as f64 / minimum);
        }
        let max = most_frequent(self.nodes.iter().flatten());
        let leads = most_frequent(self.preferred.iter().flatten());
        let share = self.share();
        stats.heaviest = stats.heaviest.max(max / share);
        let excess = max - 1.10 * share;
        stats.excess = Some(stats.excess.map_or(excess, |highest| highest.max(excess)));
        stats.leaders = stats.leaders.max(leads * f64::from(REPLICATION_FACTOR) / share);
    }

    /// The equivalent cluster metadata, except for the replica id counter (a byte or two).
    fn state(&self) -> State {
        let mut ids = (1..).map(ReplicaId);
        let mut state = State::default();
        state.cluster = ClusterId(u128::MAX / 3);
        state.config = ClusterConfig {
            partitions: self.nodes.len() as u16,
            replication_factor: REPLICATION_FACTOR,
            vnodes: VNODES,
            durable: true,
        };
        for (number, member) in self.members.iter().enumerate() {
            let member = Member {
                node: member.node,
                address: format!("10.20.{}.{}:7400", 100 + number / 250, number % 250),
                zone: Some(format!("zone-{}", number % 3)),
                weight_milli: member.weight_milli,
                metadata: ids.next().unwrap(),
                leaving: false,
                dead: false,
            };
            state.members.insert(member.node, member);
        }
        let placed = self.nodes.iter().zip(&self.preferred).map(|(nodes, preferred)| {
            let replica = |node: &NodeId| Replica { id: ids.next().unwrap(), node: *node };
            Assignment { replicas: nodes.iter().map(replica).collect(), preferred: *preferred }
        });
        state.table = Table {
            epoch: Epoch(100_000),
            partitions: placed.collect(),
            layout: Layout::new(state.config.partitions),
        };
        state.level = level::SUPPORTED;
        state
    }
}

fn median_ms(times: &mut [Duration]) -> f64 {
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1000.0
}

fn most_frequent<'a>(nodes: impl Iterator<Item = &'a NodeId>) -> f64 {
    let mut nodes: Vec<&NodeId> = nodes.collect();
    nodes.sort_unstable();
    nodes.chunk_by(|left, right| left == right).map(<[_]>::len).max().unwrap_or(0) as f64
}

/// The bytes stored when one assignment changes, and the milliseconds to copy and diff the metadata.
/// Takes the fastest of several runs, because the first has cold caches.
fn stored(state: &State) -> (usize, f64) {
    let time = || {
        let started = Instant::now();
        let mut after = state.clone();
        let mut batch = Batch::new();
        after.table.partitions[0].replicas[0].id = ReplicaId(1 << 20);
        let add = Some(after.table.partitions[0].replicas[0]);
        after
            .moves
            .insert(PartitionId(0), kvcore_state::metadata::Move { add, remove: add, lost: false });
        write_state(&after, Some(state), &mut batch).unwrap();
        (batch.bytes(), started.elapsed().as_secs_f64() * 1000.0)
    };
    std::iter::repeat_with(time).take(10).min_by(|left, right| left.1.total_cmp(&right.1)).unwrap()
}

/// The encoded size of the largest of a move's three changes.
fn change_bytes(state: &State) -> usize {
    let last = PartitionId(state.config.partitions - 1);
    let node = NodeId(u64::MAX);
    let replicas = state.target_replicas(last);
    let new = Replica { id: ReplicaId(1 << 20), node };
    let add = Some(new);
    let remove = replicas.first().copied();
    let step = kvcore_state::metadata::Move { add, remove, lost: false };
    // `Bind` makes a move irrevocable; `destined` lists its target replicas.
    let changes = [
        Change::BeginMove {
            partition: last,
            add: Some(node),
            remove: step.remove.map(|replica| replica.id),
        },
        Change::Bind { partition: last, step, destined: replicas },
        Change::CommitMove { partition: last, step },
    ];
    changes.iter().map(|change| change.encode().unwrap().len()).max().unwrap()
}

fn print(rows: &[Costs]) {
    println!("placement: {REPLICATION_FACTOR} replicas, {VNODES} virtual nodes");
    println!("moved: relative to the minimum; *: too few replicas per node to check it\n");
    println!(
        "nodes partitions replicas | join ms leave ms | moved worst | heaviest leaders |     memory MB"
    );
    println!(
        "                 per node |           target |             | relative to mean |      per node"
    );
    for row in rows {
        println!(
            "{:>5} {:>10} {:>7.1}{} | {:>7.1} {:>8.1} | {:>5.2} {:>5.2} | {:>8.2} {:>7.2} | {:>5.1} to {:>5.1}",
            row.nodes,
            row.partitions,
            row.replicas_per_node,
            if row.enough { ' ' } else { '*' },
            row.join_ms,
            row.leave_ms,
            row.moved_over_minimum,
            row.moved_at_worst,
            row.heaviest_over_average,
            row.leaders_over_average,
            row.memory_mb.0,
            row.memory_mb.1,
        );
    }
    println!("\nmetadata and inter-node traffic\n");
    println!(
        "nodes partitions | size KiB       ms change | changes      sent    stored | links pings/s heartbeats"
    );
    println!(
        "                 |           /change  bytes |          per join: MiB, MiB |      per node and second"
    );
    for row in rows {
        println!(
            "{:>5} {:>10} | {:>8.1} {:>8.3} {:>6} | {:>7.0} {:>9.2} {:>9.3} | {:>5} {:>7.0} {:>10.0}",
            row.nodes,
            row.partitions,
            row.state_bytes as f64 / 1024.0,
            row.state_ms,
            row.change_bytes,
            row.changes_per_join,
            row.sent_bytes_per_join / f64::from(1 << 20),
            row.stored_bytes_per_join / f64::from(1 << 20),
            row.links,
            row.pings,
            row.heartbeats,
        );
    }
    println!();
}
