//! The benchmark plan: measurements and their durations.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::runtime::Runtime;

use crate::figures::Measurement;
use crate::load::{Driver, Load, LoadMode};
use crate::operation::{Data, Operation};
use crate::systems::Deployment;
use crate::workload::{System, VALUE_BYTES, WORKLOADS, Workload};

/// The key count of workloads with large values.
const LARGE_KEYS: u64 = 1000;

/// Options shared by all measurements.
#[derive(Args)]
pub struct Plan {
    /// Workloads to run [default: all]
    #[arg(long, value_delimiter = ',')]
    loads: Vec<String>,
    /// Calls in flight
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256, 1024])]
    in_flight: Vec<usize>,
    /// Also this many separate clients, each with its own connections and one call in flight
    #[arg(long, value_delimiter = ',')]
    clients: Vec<usize>,
    /// Seconds to measure each load
    #[arg(long, default_value_t = 3.0)]
    pub seconds: f64,
    /// Seconds of warm-up
    #[arg(long, default_value_t = 1.0)]
    pub warm_up: f64,
    /// Runs of each load on the same cluster; the result is their median
    #[arg(long, default_value_t = 1)]
    pub runs: usize,
    /// Number of keys
    #[arg(long, default_value_t = 100_000)]
    pub keys: u64,
    /// The etcd program
    #[arg(long, env = "ETCD_BIN", default_value = "etcd")]
    pub etcd: PathBuf,
}

impl Plan {
    /// The keys and values of a workload.
    pub fn data(&self, workload: &Workload) -> Data {
        let keys = if workload.value_bytes == VALUE_BYTES { self.keys } else { LARGE_KEYS };
        let mut data = Data::new(keys, workload.value_bytes);
        data.grouped = workload.grouped;
        data
    }

    /// Whether `--loads` selects a workload.
    pub fn includes(&self, workload: &str) -> bool {
        self.loads.is_empty() || self.loads.iter().any(|name| name == workload)
    }

    /// A workload with this plan's warm-up and duration.
    pub fn load(&self, workload: &Workload, mode: LoadMode) -> Load {
        let [warm_up, duration] = [self.warm_up, self.seconds].map(Duration::from_secs_f64);
        Load { work: workload.work, mode, warm_up, duration }
    }

    /// Measures each selected workload at every concurrency, on a fresh cluster of each system.
    pub fn measure(&self, systems: &[System], runtime: &Runtime) -> Vec<Measurement> {
        let mut figures = Vec::new();
        for workload in WORKLOADS.iter().filter(|workload| self.includes(workload.name)) {
            for &system in systems.iter().filter(|system| workload.supports(**system)) {
                let deployment = Deployment::start(system, workload, self, runtime);
                for _ in 0..self.runs {
                    let one_client = self.in_flight.iter().copied().map(LoadMode::InFlight);
                    let modes =
                        one_client.chain(self.clients.iter().copied().map(LoadMode::Clients));
                    figures.extend(
                        modes.map(|mode| deployment.measure(workload, self.load(workload, mode))),
                    );
                }
                deployment.stop();
            }
        }
        figures
    }
}

/// Writes every key once.
pub async fn fill(data: &Data, driver: &impl Driver) {
    const WRITERS: usize = 16;
    // etcd limits a request to 1.5 MiB.
    const BATCH_BYTES: usize = 1 << 20;
    let all: Vec<u64> = (0..data.keys).collect();
    let batches: Vec<_> = all.chunks((BATCH_BYTES / data.value_bytes).clamp(1, 100)).collect();
    let writer = async |writer: usize| {
        let mut rng = SmallRng::seed_from_u64(writer as u64);
        for batch in batches.iter().skip(writer).step_by(WRITERS) {
            let pairs = batch.iter().map(|nth| (data.key(*nth), data.value(&mut rng)));
            let put = Operation::PutMany(pairs.collect());
            driver.call(writer, put).await.expect("keys are written");
        }
    };
    join_all((0..WRITERS).map(writer)).await;
}
