//! Runs `scenarios.txt`, which describes its own commands.

use kvcore_state::metadata::{Change, NewMember};
use kvcore_types::config::ClusterConfig;
use kvcore_types::{ClusterId, PartitionId};

use super::*;
use crate::planner::timers::SHRINK;

const OWN: NodeId = NodeId(1);
const PARTITION: PartitionId = PartitionId(0);
const LIMIT: Duration = Duration::from_secs(25);

struct Model {
    seen: Observation,
    phase: Phase,
    /// What a lookup finds.
    lookup: Lookup,
}

fn member(node: NodeId) -> NewMember {
    NewMember { node, address: node.to_string(), zone: None, weight_milli: 1000 }
}

impl Model {
    /// Three members have the only partition and the votes.
    fn new(words: &[&str]) -> Model {
        let number = |name: &str| {
            let value = words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
            value.map(|text| text.parse::<u64>().unwrap())
        };
        let seen = Observation {
            state: Arc::default(),
            node: OWN,
            request: None,
            has_stayed: false,
            vote: Vote::Only,
            has_quorums: true,
            others: Vec::new(),
            has_silent_members: false,
            lookup: Lookup::Unknown,
            archive: words.contains(&"archive").then(Archived::default),
            backup: if words.contains(&"backups") { Backup::Due } else { Backup::None },
            time_to_shrink: SHRINK,
            time_to_move: Duration::from_secs(number("seconds_to_move").unwrap_or(0)),
        };
        let mut model = Model { seen, phase: Phase::Serving, lookup: Lookup::Nobody };
        let level = number("level").map_or(level::SUPPORTED, |level| level as u8);
        let config = ClusterConfig { partitions: 1, ..ClusterConfig::default() };
        model.commit(Change::FoundAt {
            cluster: ClusterId(1),
            config,
            founder: member(OWN),
            level,
        });
        let reconfigure =
            Change::Reconfigure { node: OWN, zone: None, weight_milli: 1000, ephemeral: true };
        model.commit(reconfigure);
        for node in (2..=number("nodes").unwrap()).map(NodeId) {
            model.node_command("join", node);
            if node.0 <= 3 {
                model.replace(None, Some(node));
            }
        }
        if words.contains(&"spare") {
            model.replace(Some(OWN), Some(NodeId(4)));
        }
        model
    }

    fn commit(&mut self, change: Change) {
        Arc::make_mut(&mut self.seen.state).change(change).into_result().unwrap();
    }

    /// The votes follow the replicas.
    fn replace(&mut self, from: Option<NodeId>, add: Option<NodeId>) {
        let partition = PARTITION;
        let remove = from.and_then(|node| self.seen.state.hosted(partition, node));
        self.commit(Change::BeginMove { partition, add, remove });
        let step = self.seen.state.moves[&partition];
        let destined = self.seen.state.target_replicas(partition);
        let voters = destined.len();
        self.commit(Change::Bind { partition, step, destined });
        self.commit(Change::CommitMove { partition, step });
        self.seen.vote = match (self.seen.state.holds(OWN), voters) {
            (false, _) => Vote::None,
            (true, 1) => Vote::Only,
            (true, _) => Vote::Shared,
        };
    }

    fn command(&mut self, verb: &str, words: &[&str]) {
        let seconds = || Duration::from_secs(words[0].strip_suffix('s').unwrap().parse().unwrap());
        let nodes = Vec::from_iter(words.iter().filter_map(|word| word.parse().ok()).map(NodeId));
        let seen = &mut self.seen;
        match verb {
            "drain" | "close" => {
                let new = Request { elapsed: Duration::ZERO, left: LIMIT, is_closing: false };
                seen.request.get_or_insert(new).is_closing = verb == "close";
                if seen.backup == Backup::Done {
                    seen.backup = Backup::Due;
                }
            }
            "cancel" => seen.request = None,
            "wait" => {
                let request = seen.request.as_mut().unwrap();
                request.elapsed += seconds();
                request.left = LIMIT.saturating_sub(request.elapsed);
            }
            "silence" => seen.has_silent_members = true,
            "expect" => self.lookup = Lookup::Expected,
            "lose-quorum" => seen.has_quorums = false,
            "final" => {
                let archive = seen.archive.as_mut().unwrap();
                archive.stop = seen.state.stop.number;
                archive.is_final = seen.state.level < level::STOPS;
            }
            "upload" => seen.archive.as_mut().unwrap().upload = seconds(),
            "backed-up" => seen.backup = Backup::Done,
            "replace" => self.replace(Some(nodes[0]), Some(nodes[1])),
            _ => nodes.into_iter().for_each(|node| self.node_command(verb, node)),
        }
    }

    fn node_command(&mut self, verb: &str, node: NodeId) {
        let other = self.seen.others.iter_mut().find(|other| other.node == node);
        match verb {
            "join" => {
                let level = self.seen.state.level;
                self.commit(Change::JoinEphemeral { member: member(node), replaces: None, level });
                self.seen.others.push(Other { node, has_archive: true, is_finished: false });
            }
            "leave" => self.commit(Change::Leave { node }),
            "stop" => self.commit(Change::JoinStop { node }),
            "finish" => other.unwrap().is_finished = true,
            "without-archive" => other.unwrap().has_archive = false,
            "exit" => self.seen.others.retain(|other| other.node != node),
            "remove" => self.replace(Some(node), None),
            _ => panic!("unknown command {verb}"),
        }
    }

    /// Takes steps until their actions change nothing more, and describes the last.
    fn settle(&mut self) -> String {
        for _ in 0..4 {
            let Step { state, action, .. } = step(self.phase, &self.seen);
            self.phase = state.phase;
            self.seen.has_stayed = action == Some(Action::Stay);
            match action {
                Some(Action::Stay) => {
                    self.commit(Change::LeaveStop { node: OWN });
                    self.commit(Change::CancelLeave { node: OWN });
                    let number = self.seen.state.stop.number.next_multiple_of(2);
                    self.commit(Change::CancelStop { number });
                }
                Some(Action::Leave) => self.commit(Change::Leave { node: OWN }),
                Some(Action::JoinStop) => self.commit(Change::JoinStop { node: OWN }),
                Some(Action::Look(_)) => self.seen.lookup = self.lookup,
                Some(Action::TakeBackup) => self.seen.backup = Backup::Running,
                None => {}
            }
        }
        let Step { state: DrainState { phase, pace }, outcome, .. } = step(self.phase, &self.seen);
        match outcome {
            Outcome::Waiting(awaited) => format!("{phase:?} {pace:?} {awaited:?}"),
            outcome => format!("{phase:?} {pace:?} {outcome:?}"),
        }
    }
}

#[test]
fn the_scenarios_hold() {
    let mut model = None;
    let mut found = String::new();
    let mut checks = 0;
    let mut wrong = Vec::new();
    for (number, line) in (1..).zip(include_str!("scenarios.txt").lines()) {
        let words = Vec::from_iter(line.split('#').next().unwrap().split_whitespace());
        match words.split_first() {
            None => continue,
            Some((&"=>", expected)) => {
                checks += 1;
                if found != expected.join(" ") {
                    wrong.push(format!("scenarios.txt:{number}: {found}, not {line}"));
                }
            }
            Some((&"cluster", given)) => model = Some(Model::new(given)),
            Some((verb, given)) => model.as_mut().unwrap().command(verb, given),
        }
        found = model.as_mut().unwrap().settle();
    }
    assert!(checks > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
}
