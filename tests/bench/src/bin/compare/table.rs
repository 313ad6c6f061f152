//! The measurements behind the rows of the published table.

use tokio::runtime::Runtime;

use crate::figures::Measurement;
use crate::load::LoadMode::{self, Clients, InFlight};
use crate::plan::Plan;
use crate::systems::Deployment;
use crate::workload::System::{self, Auto, Distkv, Etcd, Grpc};
use crate::workload::Workload;

/// Workload, concurrencies and systems. Compared systems run back to back, because the speed of a
/// shared machine drifts, and take turns to go first.
const ROWS: &[(&str, &[LoadMode], &[System])] = &[
    ("puts", &[InFlight(1), Clients(64), InFlight(256)], &[Auto, Etcd, Distkv]),
    ("puts", &[InFlight(256)], &[Grpc]),
    ("gets", &[InFlight(1), Clients(64), InFlight(256)], &[Distkv, Etcd, Auto]),
    ("gets", &[InFlight(256)], &[Grpc]),
    ("scans", &[InFlight(1), Clients(64)], &[Auto, Etcd, Distkv]),
    ("group-scans", &[Clients(64)], &[Etcd, Distkv]),
    ("commits", &[InFlight(1), Clients(64)], &[Distkv, Etcd, Auto]),
    ("transfers", &[InFlight(1)], &[Auto, Etcd, Distkv]),
    ("group-transfers", &[InFlight(1)], &[Distkv, Etcd]),
];

/// Measures each workload on a fresh cluster of each system.
pub fn rows(selected: &[System], plan: &Plan, runtime: &Runtime) -> Vec<Measurement> {
    let mut figures = Vec::new();
    for &(name, modes, systems) in ROWS.iter().filter(|row| plan.includes(row.0)) {
        let workload = Workload::named(name);
        for &system in systems.iter().filter(|system| selected.contains(system)) {
            let deployment = Deployment::start(system, workload, plan, runtime);
            for &mode in (0..plan.runs).flat_map(|_| modes) {
                figures.push(deployment.measure(workload, plan.load(workload, mode)));
            }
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
        for &(name, modes, systems) in ROWS {
            let workload = Workload::named(name);
            assert!(systems.iter().all(|system| workload.supports(*system)), "{name}");
            let etcd = ROWS.iter().find(|row| row.0 == workload.baseline && row.2.contains(&Etcd));
            assert!(
                etcd.is_some_and(|row| modes.iter().all(|mode| row.1.contains(mode))),
                "{name}"
            );
        }
    }
}
