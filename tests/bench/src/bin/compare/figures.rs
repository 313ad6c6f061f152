//! Formats results as text, ratios and machine-readable output.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use crate::load::{Pace, Seen};
use crate::workload::{System, WORKLOADS, Workload};

/// What was seen of one load on one system.
pub struct Figure {
    pub system: System,
    pub workload: &'static Workload,
    pub pace: Pace,
    pub seen: Seen,
    /// Calls a second, each time it was measured.
    pub rates: Vec<f64>,
}

/// All that was measured.
#[derive(Default)]
pub struct Figures(Vec<Figure>);

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

impl Figure {
    pub fn new(system: System, workload: &'static Workload, pace: Pace, seen: Seen) -> Figure {
        let rates = vec![seen.rate() * workload.work.weight() as f64];
        Figure { system, workload, pace, seen, rates }
    }

    fn is(&self, system: System, load: &str, pace: Pace) -> bool {
        self.system == system && self.workload.name == load && self.pace == pace
    }

    /// The median of the runs, in calls per second. Each key of a batch counts.
    pub fn rate(&self) -> f64 {
        median(self.rates.clone())
    }

    /// What that part of the calls stayed within, in milliseconds.
    pub fn ms(&self, part: f64) -> f64 {
        self.seen.latencies.quantile(part).as_secs_f64() * 1e3
    }

    /// Of what was spent, what comes to each call: microseconds of processor time of the servers, those of this
    /// process, and bytes written to disk.
    fn spent(&self) -> [f64; 3] {
        let Seen { servers, client, latencies, total_steps, disk_bytes, .. } = &self.seen;
        let weight = self.workload.work.weight();
        let calls = (latencies.count() * weight) as f64;
        let [servers, client] = [servers, client].map(|time| time.as_secs_f64() * 1e6 / calls);
        [servers, client, *disk_bytes as f64 / (total_steps * weight) as f64]
    }

    fn json(&self) -> Value {
        let [servers_us, client_us, disk_bytes] = self.spent();
        let (clients, in_flight, offered) = match self.pace {
            Pace::InFlight(callers) => (1, Some(callers), None),
            Pace::Clients(clients) => (clients, Some(clients), None),
            Pace::Rate(rate) => (1, None, Some(rate)),
        };
        json!({
            "system": self.system.name(), "load": self.workload.name,
            "clients": clients, "in_flight": in_flight, "offered_per_second": offered,
            "per_second": self.rate(), "rounds_per_second": self.rates,
            "p50_ms": self.ms(0.5), "p99_ms": self.ms(0.99), "p999_ms": self.ms(0.999), "max_ms": self.ms(1.0),
            "servers_us": servers_us, "client_us": client_us, "disk_bytes": disk_bytes,
            "peak_memory": self.seen.peak_memory,
            "failed": self.seen.failed, "first_failure": self.seen.reason,
        })
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [servers, client, disk] = self.spent();
        write!(
            to,
            "{:<9}{:<16}{:<15}{:>8.0}/s, p50 {:.3} ms, p99 {:.3} ms, servers {servers:.1} us, client {client:.1} us, \
             disk {disk:.0} B",
            self.system.name(),
            self.workload.name,
            self.pace.to_string(),
            self.rate(),
            self.ms(0.5),
            self.ms(0.99),
        )?;
        if let Some(reason) = &self.seen.reason {
            write!(to, "; {} FAILED: {reason}", self.seen.failed)?;
        }
        Ok(())
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pace::InFlight(callers) => write!(to, "{callers} in flight"),
            Pace::Clients(clients) => write!(to, "{clients} clients"),
            Pace::Rate(rate) => write!(to, "at {rate}/s"),
        }
    }
}

impl Figures {
    /// Adds what was measured in another round.
    pub fn add(&mut self, round: Vec<Figure>) {
        for new in round {
            let old = self.0.iter_mut().find(|old| old.is(new.system, new.workload.name, new.pace));
            match old {
                Some(old) => {
                    old.seen.add(new.seen);
                    old.rates.extend(new.rates);
                }
                None => self.0.push(new),
            }
        }
    }

    pub fn json(&self) -> Vec<Value> {
        self.0.iter().map(Figure::json).collect()
    }

    /// The highest peak RSS of a server, by system.
    pub fn peak_memory(&self) -> BTreeMap<&'static str, u64> {
        let mut peaks = BTreeMap::new();
        for figure in &self.0 {
            let peak = peaks.entry(figure.system.name()).or_default();
            *peak = figure.seen.peak_memory.max(*peak);
        }
        peaks
    }

    fn find(&self, system: System, load: &str, pace: Pace) -> Option<&Figure> {
        self.0.iter().find(|figure| figure.is(system, load, pace))
    }

    /// Each figure of distkv over the one of etcd that it is compared with.
    pub fn print_ratios(&self) {
        println!(
            "{:<40}{:>10}{:>10}{:>8}{:>8}{:>8}{:>8}{:>8}",
            "", "distkv/s", "etcd/s", "ratio", "p50", "p99", "servers", "disk"
        );
        let order = |figure: &&Figure| {
            let position = WORKLOADS.iter().position(|load| load.name == figure.workload.name);
            (position, figure.system, figure.pace)
        };
        let mut ours: Vec<_> =
            self.0.iter().filter(|figure| figure.system != System::Etcd).collect();
        ours.sort_by_key(order);
        for figure in ours {
            let Some(etcd) = self.find(System::Etcd, figure.workload.against, figure.pace) else {
                continue;
            };
            let mut what = format!("{}, {}", figure.workload.name, figure.pace);
            if figure.system != System::Distkv {
                what += &format!(", {}", figure.system.name());
            }
            let ([servers, _, disk], [their_servers, _, their_disk]) =
                (figure.spent(), etcd.spent());
            println!(
                "{what:<40}{:>10.0}{:>10.0}{:>8.2}{:>8.2}{:>8.2}{:>8.2}{:>8.2}",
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

    /// The ratios that tell the most, in one line for other programs.
    pub fn print_summary(&self) {
        let ratio = |load, of: fn(&Figure) -> f64| {
            let figure = |system| self.find(system, load, Pace::InFlight(256)).map_or(f64::NAN, of);
            figure(System::Distkv) / figure(System::Etcd)
        };
        let (puts, gets) = (ratio("puts", Figure::rate), ratio("gets", Figure::rate));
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
