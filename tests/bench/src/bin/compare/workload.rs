//! Workload definitions, and the systems that each applies to.

use clap::ValueEnum;
use kvcore::api::Consistency;

use crate::work::{Mix, Work};

/// What is called, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum System {
    /// distkv, through a thin client
    Distkv,
    /// The same with `--partitions auto`
    Auto,
    /// distkv, through a client over one of the nodes, which is in the same process
    Embedded,
    /// distkv, in plain gRPC calls
    Grpc,
    /// etcd, in plain gRPC calls, which are all it has
    Etcd,
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Distkv => "distkv",
            System::Auto => "auto",
            System::Embedded => "embedded",
            System::Grpc => "grpc",
            System::Etcd => "etcd",
        }
    }
}

/// A load by its name.
#[derive(Debug)]
pub struct Workload {
    pub name: &'static str,
    pub work: Work,
    /// Bytes of each value.
    pub value_bytes: usize,
    /// The load on etcd that it is compared with: the same, if etcd has it.
    pub against: &'static str,
    /// Whether each step stays within one key group. etcd gets the same keys.
    pub grouped: bool,
    /// Who has it.
    systems: &'static [System],
}

const BOTH: &[System] = &[System::Distkv, System::Etcd];
const ALL: &[System] = &[System::Distkv, System::Embedded, System::Grpc, System::Etcd];
const OURS: &[System] = &[System::Distkv, System::Embedded];

const fn load(name: &'static str, work: Work, systems: &'static [System]) -> Workload {
    Workload { name, work, value_bytes: VALUE_BYTES, against: name, grouped: false, systems }
}

/// All there are, in the order in which they come.
pub const WORKLOADS: &[Workload] = &[
    load("puts", Work::Puts, ALL),
    load("gets", Work::Gets(Consistency::Linearizable), ALL),
    Workload { against: "gets", ..load("lease-gets", Work::Gets(Consistency::Lease), OURS) },
    Workload { against: "gets", ..load("near-gets", Work::NearGets, &[System::Embedded]) },
    load("stale-gets", Work::Gets(Consistency::Stale), BOTH),
    load("batches", Work::Batches, BOTH),
    load("swaps", Work::Swaps, BOTH),
    load("commits", Work::Commits, BOTH),
    load("transfers", Work::Transfers, BOTH),
    load("scans", Work::Scans, &[System::Distkv, System::Grpc, System::Etcd]),
    Workload { grouped: true, ..load("group-commits", Work::Commits, BOTH) },
    Workload { grouped: true, ..load("group-transfers", Work::Transfers, BOTH) },
    Workload { grouped: true, ..load("group-scans", Work::Scans, BOTH) },
    load("ycsb-a", Work::Mix(Mix::A), BOTH),
    load("ycsb-b", Work::Mix(Mix::B), BOTH),
    load("ycsb-c", Work::Mix(Mix::C), BOTH),
    load("ycsb-d", Work::Mix(Mix::D), BOTH),
    load("ycsb-e", Work::Mix(Mix::E), BOTH),
    load("ycsb-f", Work::Mix(Mix::F), BOTH),
    Workload { value_bytes: LARGE, ..load("large-puts", Work::Puts, BOTH) },
    Workload {
        value_bytes: LARGE,
        ..load("large-gets", Work::Gets(Consistency::Linearizable), BOTH)
    },
];

/// The value size of all workloads except the large ones.
pub const VALUE_BYTES: usize = 256;
const LARGE: usize = 16 * 1024;

impl Workload {
    /// Looks up a workload that is known to exist.
    pub fn named(name: &str) -> &'static Workload {
        WORKLOADS.iter().find(|workload| workload.name == name).expect("a known workload")
    }

    /// Whether it is for a system.
    pub fn is_for(&self, system: System) -> bool {
        self.systems.contains(&if system == System::Auto { System::Distkv } else { system })
    }
}
