//! Three embedded nodes with one caller each, with and without `local_reads`, and three callers of etcd.
//!
//! The nodes share this process, but no thread, cache or file. Each etcd caller uses its own member, without added latency.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster::{Cluster, Network, TestEnv, eventually, retrying_client, unused_address};
use kvcore::api::{CallOptions, Consistency, Node, NodeConfig, Prefer};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::{Builder, Runtime};

use crate::etcd::{Etcd, Members};
use crate::grpc::channel;
use crate::load::Driver;
use crate::operation::{Data, Operation};
use crate::plan::{Plan, fill};
use crate::systems::wait_balanced;
use crate::workload::VALUE_BYTES;

/// Each load's name, and its share of writes. The reads among the puts keep the leases renewed, and are not counted.
const LOADS: [(&str, f64); 3] = [("gets", 0.0), ("1% writes", 0.01), ("puts", 0.98)];
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(plan: &Plan, runtime: &Runtime) {
    let data = Data::new(plan.keys, VALUE_BYTES);
    println!("calls per second   etcd   without      with  x etcd  x without");
    for rtt_ms in [0, 1] {
        let network = (rtt_ms > 0).then(Network::default);
        network.iter().for_each(|network| network.delay(Duration::from_millis(rtt_ms) / 2));
        let etcd = {
            let env = TestEnv::new();
            let members = Members::start_on(network.as_ref(), &plan.etcd, env.path());
            runtime.block_on(async { fill(&data, &members.connect().await).await });
            let connect = |nth: usize| Etcd(channel(&members.bind_addresses[nth][1]));
            rates(plan, &data, Consistency::Linearizable, connect)
        };
        let [without, with] = [false, true].map(|local_reads| {
            let env = TestEnv::new();
            let nodes = start(&env, network.as_ref(), local_reads);
            runtime.block_on(fill(&data, &nodes[0].client().unwrap()));
            rates(plan, &data, Consistency::Lease, |nth| nodes[nth].client().unwrap())
        });
        for (nth, (load, _)) in LOADS.iter().enumerate() {
            let etcd = etcd[nth];
            let without = without[nth];
            let with = with[nth];
            let over_etcd = with / etcd;
            let over_without = with / without;
            println!(
                "{load:<9} {rtt_ms} ms {etcd:8.0} {without:9.0} {with:9.0} {over_etcd:7.1} {over_without:10.2}"
            );
        }
    }
    for signal in ["KILL", "TERM"] {
        let delays = Vec::from_iter((0..plan.runs).map(|_| write_delay(signal)));
        println!("longest put after SIG{signal} to a lease holder: {delays:.0?}");
    }
}

fn start(env: &TestEnv, network: Option<&Network>, local_reads: bool) -> [Node; 3] {
    let addresses = [(); 3].map(|()| unused_address());
    let starting = [0, 1, 2].map(|nth| {
        let mut options = NodeConfig { listen: addresses[nth].clone(), ..NodeConfig::default() };
        if let Some(network) = network {
            options.listen = unused_address();
            options.advertise = Some(addresses[nth].clone());
            network.relay(&addresses[nth], &options.listen);
        }
        options.data_dir = Some(env.path().join(nth.to_string()));
        options.join = addresses.to_vec();
        options.bootstrap_expect = Some(3);
        options.local_reads = local_reads;
        Node::start(options)
    });
    let nodes = starting.map(|node| node.wait().unwrap());
    wait_balanced(&nodes[0]);
    nodes
}

/// The median rate of each load, summed over three threads.
fn rates<D: Driver>(
    plan: &Plan,
    data: &Data,
    consistency: Consistency,
    connect: impl Fn(usize) -> D + Sync,
) -> [f64; 3] {
    let mut random = SmallRng::seed_from_u64(0);
    let pairs = Vec::from_iter((0..data.keys).map(|nth| (data.key(nth), data.value(&mut random))));
    let caller = |nth: usize, writes: f64, seed: u64| {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let driver = connect(nth);
            let mut random = SmallRng::seed_from_u64(seed);
            let mut calls = 0;
            for seconds in [plan.warm_up, plan.seconds] {
                let end = Instant::now() + Duration::from_secs_f64(seconds);
                calls = 0;
                while Instant::now() < end {
                    let (key, value) = &pairs[random.random_range(0..pairs.len())];
                    let write = random.random_bool(writes);
                    let operation = match write {
                        true => Operation::Put(key.clone(), value.clone()),
                        false => Operation::Get(key.clone(), consistency),
                    };
                    assert_ne!(driver.call(nth, operation).await.unwrap(), 0, "a key is missing");
                    calls += u32::from(write || writes < 0.5);
                }
            }
            f64::from(calls) / plan.seconds
        })
    };
    LOADS.map(|(_, writes)| {
        let mut rates = Vec::from_iter((0..plan.runs).map(|_| {
            thread::scope(|scope| {
                let threads = [0, 1, 2].map(|nth| {
                    let caller = &caller;
                    let seed = data.next_seed();
                    scope.spawn(move || caller(nth, writes, seed))
                });
                threads.into_iter().map(|thread| thread.join().unwrap()).sum::<f64>()
            })
        }));
        rates.sort_by(f64::total_cmp);
        rates[rates.len() / 2]
    })
}

/// The longest put while a read lease holder exits. It leads no partition, so there is no election.
fn write_delay(signal: &str) -> Duration {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=1", "--local-reads"]);
    let client = retrying_client(&cluster.endpoints());
    let key = Bytes::from("key");
    let put = || {
        let started = Instant::now();
        client.put(key.clone(), key.clone(), CallOptions::default()).wait().unwrap();
        started.elapsed()
    };
    put();
    let consistency = Consistency::Lease;
    let prefer = Prefer::Nearest;
    eventually(TIMEOUT, "every replica to read locally", || {
        let options = || CallOptions { consistency, prefer, ..CallOptions::default() };
        let get = || client.get(key.clone(), options()).wait().unwrap().unwrap();
        (0..100)
            .all(|_| get().consistency == consistency)
            .then_some(())
            .ok_or("a replica has no lease")
    });
    let holder =
        cluster.nodes.iter_mut().find(|spec| spec.led_partitions().unwrap().is_empty()).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| if signal == "KILL" { holder.kill() } else { drop(holder.stop(signal)) });
        let end = Instant::now() + Duration::from_secs(2);
        std::iter::from_fn(|| (Instant::now() < end).then(put)).max().unwrap()
    })
}
