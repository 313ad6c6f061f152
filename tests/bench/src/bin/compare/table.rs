//! The measurements behind the rows of the published table.

use tokio::runtime::Runtime;

use crate::figures::Measurement;
use crate::load::LoadMode::{self, Clients, InFlight};
use crate::plan::Plan;
use crate::systems::Deployment;
use crate::workload::System::{self, Distkv, Etcd, Grpc};
use crate::workload::Workload;

/// Workload, concurrency and systems. Compared systems run back to back, because the speed of a
/// shared machine drifts, and take turns to go first.
const ROWS: &[(&str, LoadMode, &[System])] = &[
    ("puts", InFlight(1), &[Etcd, Distkv]),
    ("puts", Clients(64), &[Distkv, Etcd]),
    ("puts", InFlight(256), &[Etcd, Grpc]),
    ("batches", InFlight(16), &[Distkv, Etcd]),
    ("large-puts", InFlight(64), &[Etcd, Distkv]),
    ("swaps", InFlight(256), &[Distkv, Etcd]),
    ("gets", InFlight(1), &[Etcd, Distkv]),
    ("gets", Clients(64), &[Distkv, Etcd]),
    ("gets", InFlight(256), &[Grpc, Etcd, Distkv]),
    ("lease-gets", InFlight(256), &[Distkv]),
    ("stale-gets", InFlight(256), &[Distkv, Etcd]),
    ("scans", InFlight(1), &[Distkv, Etcd]),
    ("scans", Clients(64), &[Distkv, Etcd]),
    ("scans", InFlight(256), &[Etcd, Distkv]),
    ("ycsb-a", InFlight(256), &[Distkv, Etcd]),
    ("ycsb-b", InFlight(256), &[Etcd, Distkv]),
    ("ycsb-e", InFlight(256), &[Distkv, Etcd]),
];

/// Measures each row on fresh clusters.
pub fn rows(selected: &[System], plan: &Plan, runtime: &Runtime) -> Vec<Measurement> {
    let mut figures = Vec::new();
    for &(name, mode, systems) in ROWS.iter().filter(|row| plan.includes(row.0)) {
        let workload = Workload::named(name);
        for &system in systems.iter().filter(|system| selected.contains(system)) {
            let deployment = Deployment::start(system, workload, plan, runtime);
            let load = plan.load(workload, mode);
            figures.extend((0..plan.runs).map(|_| deployment.measure(workload, load)));
            deployment.stop();
        }
    }
    figures
}

/// Measures gets and then sustained puts, on one cluster per system because the fill is long.
pub fn headline(systems: &[System], plan: &Plan, runtime: &Runtime) -> Vec<Measurement> {
    let [gets, puts] = ["gets", "puts"].map(Workload::named);
    let mut figures = Vec::new();
    for &system in systems {
        let deployment = Deployment::start(system, puts, plan, runtime);
        // Reads cause no background work that a long run would have to include.
        let mut reads = plan.load(gets, InFlight(256));
        reads.duration /= 5;
        for (workload, load) in [(gets, reads), (puts, plan.load(puts, InFlight(256)))] {
            figures.extend((0..plan.runs).map(|_| deployment.measure(workload, load)));
        }
        deployment.stop();
    }
    figures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_supported_and_has_an_etcd_baseline() {
        for &(name, mode, systems) in ROWS {
            let workload = Workload::named(name);
            assert!(systems.iter().all(|system| workload.supports(*system)), "{name}");
            let baseline = ROWS.iter().find(|row| (row.0, row.1) == (workload.baseline, mode));
            assert!(baseline.is_some_and(|row| row.2.contains(&Etcd)), "{name}");
        }
    }
}
