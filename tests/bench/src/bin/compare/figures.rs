//! Formats results as text, ratios and machine-readable output.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use crate::load::{LoadMode, Stats};
use crate::workload::{System, WORKLOADS, Workload};

/// The result of one workload on one system.
pub struct Measurement {
    pub system: System,
    pub workload: &'static Workload,
    pub mode: LoadMode,
    pub stats: Stats,
    /// Calls per second of each run.
    pub rates: Vec<f64>,
}

#[derive(Default)]
pub struct Measurements(Vec<Measurement>);

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

impl Measurement {
    pub fn new(
        system: System,
        workload: &'static Workload,
        mode: LoadMode,
        stats: Stats,
    ) -> Measurement {
        let rates = vec![stats.rate() * workload.work.weight() as f64];
        Measurement { system, workload, mode, stats, rates }
    }

    fn matches(&self, system: System, load: &str, mode: LoadMode) -> bool {
        self.system == system && self.workload.name == load && self.mode == mode
    }

    /// The median of the runs, in calls per second. Each key of a batch counts.
    pub fn rate(&self) -> f64 {
        median(self.rates.clone())
    }

    /// A latency quantile in milliseconds.
    pub fn ms(&self, fraction: f64) -> f64 {
        self.stats.latencies.quantile_ms(fraction)
    }

    /// Server CPU time and client CPU time in microseconds, and bytes written to disk.
    fn cost_per_call(&self) -> [f64; 3] {
        let Stats { servers, client, latencies, total_steps, disk_bytes, .. } = &self.stats;
        let weight = self.workload.work.weight();
        let calls = (latencies.count() * weight) as f64;
        let [servers, client] = [servers, client].map(|time| time.as_secs_f64() * 1e6 / calls);
        [servers, client, *disk_bytes as f64 / (total_steps * weight) as f64]
    }

    fn json(&self) -> Value {
        let [servers_us, client_us, disk_bytes] = self.cost_per_call();
        let (clients, in_flight) = match self.mode {
            LoadMode::InFlight(callers) => (1, callers),
            LoadMode::Clients(clients) => (clients, clients),
        };
        json!({
            "system": self.system.name(), "load": self.workload.name,
            "clients": clients, "in_flight": in_flight,
            "per_second": self.rate(), "rounds_per_second": self.rates,
            "p50_ms": self.ms(0.5), "p99_ms": self.ms(0.99), "p999_ms": self.ms(0.999), "max_ms": self.ms(1.0),
            "servers_us": servers_us, "client_us": client_us, "disk_bytes": disk_bytes,
            "peak_memory": self.stats.peak_memory,
            "failed": self.stats.failed, "first_failure": self.stats.reason,
        })
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [servers, client, disk] = self.cost_per_call();
        write!(
            f,
            "{:<9}{:<16}{:<15}{:>8.0}/s, p50 {:.3} ms, p99 {:.3} ms, servers {servers:.1} us, client {client:.1} us, \
             disk {disk:.0} B",
            self.system.name(),
            self.workload.name,
            self.mode.to_string(),
            self.rate(),
            self.ms(0.5),
            self.ms(0.99),
        )?;
        if let Some(reason) = &self.stats.reason {
            write!(f, "; {} FAILED: {reason}", self.stats.failed)?;
        }
        Ok(())
    }
}

impl fmt::Display for LoadMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadMode::InFlight(callers) => write!(f, "{callers} in flight"),
            LoadMode::Clients(clients) => write!(f, "{clients} clients"),
        }
    }
}

impl Measurements {
    /// Merges the results of another round.
    pub fn add(&mut self, round: Vec<Measurement>) {
        for new in round {
            let old =
                self.0.iter_mut().find(|old| old.matches(new.system, new.workload.name, new.mode));
            match old {
                Some(old) => {
                    old.stats.add(new.stats);
                    old.rates.extend(new.rates);
                }
                None => self.0.push(new),
            }
        }
    }

    pub fn json(&self) -> Vec<Value> {
        self.0.iter().map(Measurement::json).collect()
    }

    /// The highest peak RSS of a server, by system.
    pub fn peak_memory(&self) -> BTreeMap<&'static str, u64> {
        let mut peaks = BTreeMap::new();
        for figure in &self.0 {
            let peak = peaks.entry(figure.system.name()).or_default();
            *peak = figure.stats.peak_memory.max(*peak);
        }
        peaks
    }

    fn find(&self, system: System, load: &str, mode: LoadMode) -> Option<&Measurement> {
        self.0.iter().find(|figure| figure.matches(system, load, mode))
    }

    /// Prints each distkv result relative to its etcd baseline.
    pub fn print_ratios(&self) {
        println!(
            "{:<40}{:>10}{:>10}{:>8}{:>8}{:>8}{:>8}{:>8}",
            "", "distkv/s", "etcd/s", "ratio", "p50", "p99", "servers", "disk"
        );
        let order = |figure: &&Measurement| {
            let position = WORKLOADS.iter().position(|load| load.name == figure.workload.name);
            (position, figure.system, figure.mode)
        };
        let mut ours: Vec<_> =
            self.0.iter().filter(|figure| figure.system != System::Etcd).collect();
        ours.sort_by_key(order);
        for figure in ours {
            let Some(etcd) = self.find(System::Etcd, figure.workload.baseline, figure.mode) else {
                continue;
            };
            let mut label = format!("{}, {}", figure.workload.name, figure.mode);
            if figure.system != System::Distkv {
                label += &format!(", {}", figure.system.name());
            }
            let [servers, _, disk] = figure.cost_per_call();
            let [their_servers, _, their_disk] = etcd.cost_per_call();
            println!(
                "{label:<40}{:>10.0}{:>10.0}{:>8.2}{:>8.2}{:>8.2}{:>8.2}{:>8.2}",
                figure.rate(),
                etcd.rate(),
                figure.rate() / etcd.rate(),
                figure.ms(0.5) / etcd.ms(0.5),
                figure.ms(0.99) / etcd.ms(0.99),
                servers / their_servers,
                disk / their_disk,
            );
        }
    }

    /// Prints the main ratios in one machine-readable line.
    pub fn print_summary(&self) {
        let ratio = |load, metric: fn(&Measurement) -> f64| {
            let figure =
                |system| self.find(system, load, LoadMode::InFlight(256)).map_or(f64::NAN, metric);
            figure(System::Distkv) / figure(System::Etcd)
        };
        let puts = ratio("puts", Measurement::rate);
        let gets = ratio("gets", Measurement::rate);
        let p99 = ratio("puts", |figure| figure.ms(0.99));
        println!("ratio puts256={puts:.2} gets256={gets:.2} p99puts256={p99:.2}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_an_outlier() {
        assert_eq!([vec![4.0], vec![4.0, 2.0], vec![90.0, 1.0, 2.0]].map(median), [4.0, 3.0, 2.0]);
    }
}
