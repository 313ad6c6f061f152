//! Runs the files in `scenarios/` on the model. `scenarios/README.md` describes their commands.

use std::fs;

use kvcore_rpc::message;
use kvcore_types::Result;
use kvcore_types::config::{ClusterConfig, Rescale, Retune};

use super::model::Model;
use super::*;

/// The arguments of a command: numbers, flags and `name=value`.
struct Arguments<'a>(Vec<&'a str>);

impl Arguments<'_> {
    fn nodes(&self) -> Vec<NodeId> {
        self.0.iter().filter_map(|word| word.parse().ok()).map(NodeId).collect()
    }

    fn has(&self, flag: &str) -> bool {
        self.0.contains(&flag)
    }

    fn value<T: std::str::FromStr<Err: std::fmt::Debug>>(&self, name: &str) -> Option<T> {
        self.0
            .iter()
            .find_map(|argument| argument.strip_prefix(name)?.strip_prefix('='))
            .map(|text| text.parse().unwrap())
    }
}

/// A balanced cluster whose nodes have run for long.
fn cluster(given: &Arguments) -> Model {
    let partitions = given.value("partitions").unwrap_or(8);
    let ephemeral = given.has("ephemeral");
    let zones: Option<String> = given.value("zones");
    let mut zones = zones.iter().flat_map(|list| list.split(',')).map(String::from);
    let config = ClusterConfig { partitions, ..ClusterConfig::default() };
    let mut model = Model::new(config, ephemeral, zones.next());
    for node in 2..=given.value("nodes").unwrap() {
        model.join(NodeId(node), ephemeral, zones.next());
        model.settle(Duration::from_secs(60));
    }
    model
}

fn command(model: &mut Model, verb: &str, given: &Arguments) {
    match verb {
        "run" => {
            let seconds: u32 = given.0[0].strip_suffix('s').unwrap().parse().unwrap();
            (0..2 * seconds).for_each(|_| _ = model.round(Duration::from_millis(500)));
        }
        "tune" => {
            let dead_node_timeout_ms = given.value("dead_node_timeout_ms");
            let change =
                Retune { paused: given.value("paused"), dead_node_timeout_ms, ..Retune::default() };
            model.commit(Change::Tune { change });
            let replication_factor = given.value("factor");
            let auto_split = given.value("auto_split");
            model.state.rescale(Rescale::new(replication_factor, auto_split, None)).unwrap();
        }
        "slow-copies" | "fast-copies" => model.has_slow_copies = verb == "slow-copies",
        "fail" => model.memory.failed = given.has("commits"),
        "split" => model
            .commit(Change::RequestSplit { partition: PartitionId(given.0[0].parse().unwrap()) }),
        _ => given.nodes().into_iter().for_each(|node| node_command(model, verb, node, given)),
    }
}

fn node_command(model: &mut Model, verb: &str, node: NodeId, given: &Arguments) {
    match verb {
        "join" => model.join(node, given.has("ephemeral"), given.value("zone")),
        "start" => model.start(node),
        "kill" => model.process(node).liveness = Liveness::Down,
        "relay" => model.process(node).liveness = Liveness::Relayed,
        "lose-storage" => model.process(node).liveness = Liveness::Linked,
        "fill" => model.process(node).report.full = true,
        "free" => model.process(node).report.full = false,
        "leader-zone" => model.process(node).report.leader_zone = given.value("zone").unwrap(),
        "cpu" => {
            let busy_percent = given.value("busy").unwrap();
            let idle_core = given.has("idle-core");
            model.process(node).report.cpu = Some(message::CpuLoad { busy_percent, idle_core });
        }
        "elect" => model.elect(node),
        "drain" => {
            model.process(node).report.awaits_members = given.has("awaiting");
            model.process(node).report.hurries = given.has("hurried");
            model.commit(Change::Leave { node });
        }
        "stop" => model.commit(Change::JoinStop { node }),
        "resume" => model.commit(Change::LeaveStop { node }),
        "load" => {
            let led = model.state.table.iter().filter(|(_, placed)| placed.preferred == Some(node));
            model.rates.extend(led.map(|(id, _)| (id, given.value("rate").unwrap())));
        }
        _ => panic!("unknown command {verb}"),
    }
}

fn query(model: &mut Model, verb: &str, given: &Arguments) -> String {
    let state = model.state.clone();
    let snapshot = model.snapshot(model.leader);
    let members = || state.members.keys().copied();
    let ids = |nodes: Vec<NodeId>| nodes.iter().map(|node| node.0).sorted().join(" ");
    let mut admit = |checked: Result<()>, change| match checked {
        Ok(()) => {
            model.commit(change);
            "accepted".to_owned()
        }
        Err(error) => error.message().split(';').next().unwrap().to_owned(),
    };
    let node = || given.nodes()[0];
    let answer = match verb {
        "leave" => admit(admission::check_leave(&snapshot, node()), Change::Leave { node: node() }),
        "remove" => {
            admit(admission::check_removal(&snapshot, node()), Change::Remove { node: node() })
        }
        "ready" => (!model.process(node()).report.newcomer).to_string(),
        "members" => ids(members().collect()),
        "dead" => ids(members().filter(|node| state.members[node].dead).collect()),
        "storing" => ids(state.storing().map(|member| member.node).collect()),
        "voters" => ids(model.nodes_of(&model.metadata.voters)),
        "replicas" => members().map(|node| state.table.replicas_on(node)).join(" "),
        "leaders" => members().map(|node| state.table.leaders_on(node)).join(" "),
        "requests" => {
            let leader = |id| state.table.assignment(id).unwrap().preferred;
            let led = |node| model.rates.iter().filter(move |(id, _)| leader(**id) == Some(node));
            members().map(|node| led(node).map(|(_, rate)| rate).sum::<u64>()).join(" ")
        }
        "partitions" => state.table.layout.count().to_string(),
        "stop" => state.stop.number.to_string(),
        "moves" => state.moves.len().to_string(),
        "zones" => {
            let zones = |id| {
                model.holders(id).iter().map(|node| &state.members[node].zone).unique().count()
            };
            state.table.iter().map(|(id, _)| zones(id)).min().unwrap().to_string()
        }
        "blocked" | "warnings" => {
            let shown =
                model.blocked.iter().filter(|(_, blocked)| blocked.lasting || verb == "blocked");
            let texts = shown.map(|(_, blocked)| &blocked.reason);
            texts.map(|text| text.split([';', '(']).next().unwrap().trim().to_owned()).join(" | ")
        }
        _ => panic!("unknown query {verb}"),
    };
    if answer.is_empty() { "none".into() } else { answer }
}

#[test]
fn the_scenarios_hold() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/src/planner/scenarios");
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut queries = 0;
    let mut wrong = Vec::new();
    for path in
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "txt")).sorted()
    {
        let mut model = None;
        for (number, line) in (1..).zip(fs::read_to_string(&path).unwrap().lines()) {
            let line = line.split('#').next().unwrap();
            let (line, expected) =
                line.split_once(':').map_or((line, None), |(a, b)| (a, Some(b.trim())));
            let mut words = line.split_whitespace();
            let Some(verb) = words.next() else { continue };
            let given = Arguments(words.collect());
            match expected {
                None if verb == "cluster" => model = Some(cluster(&given)),
                None => command(model.as_mut().unwrap(), verb, &given),
                Some(expected) => {
                    let found = query(model.as_mut().unwrap(), verb, &given);
                    queries += 1;
                    if found != expected {
                        let name = path.file_name().unwrap().display();
                        wrong.push(format!("{name}:{number}: {line}: {found}, not {expected}"));
                    }
                }
            }
        }
    }
    assert!(queries > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
}
