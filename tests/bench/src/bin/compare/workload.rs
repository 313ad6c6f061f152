//! Workload definitions, and the systems that each applies to.

use clap::ValueEnum;
use kvcore::api::Consistency;

use crate::work::{Mix, Work};

/// A system under test and its client type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum System {
    /// distkv with eight partitions, through a thin client
    Distkv,
    /// The same with the default, `--partitions auto`
    Auto,
    /// distkv, through an in-process node
    Embedded,
    /// distkv, through its gRPC API
    Grpc,
    /// etcd, through its gRPC API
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

/// A named workload.
#[derive(Debug)]
pub struct Workload {
    pub name: &'static str,
    pub work: Work,
    pub value_bytes: usize,
    /// The etcd workload to compare with: the same one, if etcd supports it.
    pub baseline: &'static str,
    /// Whether each step stays within one key group. etcd gets the same keys.
    pub grouped: bool,
    systems: &'static [System],
}

const BOTH: &[System] = &[System::Distkv, System::Etcd];
const ALL: &[System] = &[System::Distkv, System::Embedded, System::Grpc, System::Etcd];
const NATIVE: &[System] = &[System::Distkv, System::Embedded];

const fn load(name: &'static str, work: Work, systems: &'static [System]) -> Workload {
    Workload { name, work, value_bytes: VALUE_BYTES, baseline: name, grouped: false, systems }
}

/// All workloads, in run order.
pub const WORKLOADS: &[Workload] = &[
    load("puts", Work::Puts, ALL),
    load("gets", Work::Gets(Consistency::Linearizable), ALL),
    Workload { baseline: "gets", ..load("lease-gets", Work::Gets(Consistency::Lease), NATIVE) },
    Workload { baseline: "gets", ..load("near-gets", Work::LocalGets, &[System::Embedded]) },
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

    pub fn supports(&self, system: System) -> bool {
        self.systems.contains(&if system == System::Auto { System::Distkv } else { system })
    }
}
