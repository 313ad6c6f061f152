//! Backups and restores that are killed, or taken during transfers, kills and replica moves.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use cluster::{
    Cluster, Running, StopOnDrop, TestEnv, binary, distkv, ensure, eventually, retrying_client,
};
use kvcore::api::{Bytes, CallOptions, Client, Error, Expiry, Node, NodeConfig};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const TIMEOUT: Duration = Duration::from_secs(60);
const ACCOUNTS: usize = 24;
const OPENING_BALANCE: i64 = 100;

fn account(number: usize) -> Bytes {
    format!("account {number}").into()
}

fn balance(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

fn put(client: &Client, key: Bytes, value: impl Into<Bytes>) {
    client.put(key, value.into(), CallOptions::default()).wait().unwrap();
}

/// 4 MiB, so that a backup at 2 MiB/s takes two seconds.
fn add_bulk(client: &Client) {
    (0..64)
        .for_each(|number| put(client, format!("bulk {number}").into(), vec![number; 64 * 1024]));
}

fn begin_backup(file: &Path, endpoints: &str, rate: &str) -> Running {
    let connection = ["--endpoints", endpoints, "--timeout=15"];
    let backup = ["backup", file.to_str().unwrap(), "--rate", rate];
    let running = Running::spawn(&[&backup[..], &connection].concat());
    let part = file.with_extension("part");
    eventually(TIMEOUT, "the backup to begin", || {
        let has_header = part.metadata().is_ok_and(|found| found.len() > 0);
        ensure(has_header || rate != "1KiB" && file.exists(), "no header")
    });
    running
}

fn bank(rounds: usize) {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let endpoints = cluster.endpoints();
    let stop = AtomicBool::new(false);
    let transfers = AtomicU64::new(0);
    let client = retrying_client(&endpoints);
    (0..ACCOUNTS).for_each(|number| put(&client, account(number), OPENING_BALANCE.to_string()));
    add_bulk(&client);
    let file = |round: usize| env.path().join(format!("backup-{round}"));
    let transfer = |random: &mut StdRng| {
        let from = random.random_range(0..ACCOUNTS);
        let step = random.random_range(1..ACCOUNTS);
        let amount = random.random_range(1..50);
        client.transact(
            |transaction| {
                for (key, change) in
                    [(account(from), -amount), (account((from + step) % ACCOUNTS), amount)]
                {
                    let before = balance(&transaction.get(key.clone()).wait()?.unwrap());
                    transaction.put(key, (before + change).to_string().into(), Expiry::Never)?;
                }
                Ok::<_, Error>(())
            },
            CallOptions::default(),
        )
    };
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for seed in 0..4 {
            let transfer = &transfer;
            let stop = &stop;
            let transfers = &transfers;
            scope.spawn(move || {
                let mut random = StdRng::seed_from_u64(seed);
                while !stop.load(Ordering::Relaxed) {
                    transfers.fetch_add(transfer(&mut random).is_ok().into(), Ordering::Relaxed);
                }
            });
        }
        for round in 0..rounds {
            let before = transfers.load(Ordering::Relaxed);
            eventually(TIMEOUT, "transfers", || {
                ensure(transfers.load(Ordering::Relaxed) > before + 20, "too few")
            });
            let backup = begin_backup(&file(round), &endpoints, "2MiB");
            match round % 3 {
                0 => {
                    let victim = &mut cluster.nodes[round / 3 % 3];
                    victim.kill();
                    victim.start();
                }
                // The next backup begins while replicas move.
                1 => {
                    let mut node =
                        env.node(&format!("joiner-{round}")).with(&["--join", &endpoints]);
                    node.start();
                    cluster.nodes.push(node);
                }
                _ => {
                    let node = &cluster.nodes[3].address;
                    distkv(&["leave", node, "--endpoints", &endpoints, "--timeout=30"]).ok();
                }
            }
            backup.wait().ok();
            cluster.nodes.truncate(if round % 3 == 2 { 3 } else { 4 });
        }
    });
    for round in 0..rounds {
        let dir = env.path().join("restored");
        distkv(&["restore", file(round).to_str().unwrap(), "--data-dir", dir.to_str().unwrap()])
            .ok();
        let node = Node::start(NodeConfig { data_dir: Some(dir.clone()), ..NodeConfig::default() })
            .wait()
            .unwrap();
        let client = node.client().unwrap();
        let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
        let balances = Vec::from_iter((0..ACCOUNTS).map(|number| {
            balance(&client.get(account(number), options.clone()).wait().unwrap().unwrap().value)
        }));
        assert_eq!(
            balances.iter().sum::<i64>(),
            ACCOUNTS as i64 * OPENING_BALANCE,
            "backup {round}"
        );
        assert!(balances.iter().any(|balance| *balance != OPENING_BALANCE));
        assert_eq!(client.count("bulk".into(), options).wait().unwrap(), 64);
        node.close().unwrap();
        fs::remove_dir_all(dir).unwrap();
    }
}

#[test]
fn backups_during_transfers_kills_and_moves_restore_to_the_exact_total() {
    bank(3);
}

#[test]
#[ignore = "long: make test-full"]
fn many_backups_during_transfers_kills_and_moves_restore_to_the_exact_total() {
    bank(18);
}

#[test]
fn an_interrupted_backup_blocks_no_write_and_keeps_the_earlier_one() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &[]);
    let endpoints = cluster.endpoints();
    let file = env.path().join("backup");
    let client = retrying_client(&endpoints);
    let part = file.with_extension("part");
    add_bulk(&client);
    let backup = || cluster.cli(&["backup", file.to_str().unwrap()]);
    backup().ok();
    let earlier = fs::read(&file).unwrap();

    let stopped = begin_backup(&file, &endpoints, "1KiB");
    stopped.signal("STOP");
    add_bulk(&client);
    backup().assert_refused("InvalidArgument", &["another backup"]);
    stopped.kill();
    distkv(&["verify", part.to_str().unwrap()]).assert_refused("Corruption", &["truncated"]);
    fs::remove_file(&part).unwrap();

    let cancelled = begin_backup(&file, &endpoints, "1KiB");
    cancelled.signal("INT");
    cancelled.wait().assert_refused("Cancelled", &[]);
    assert!(!part.exists() && fs::read(&file).unwrap() == earlier);
    backup().ok();
    assert_ne!(fs::read(&file).unwrap(), earlier);
}

#[test]
fn a_killed_restore_keeps_nodes_out_until_it_is_repeated() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &[]);
    let mut node = env.node("restored");
    add_bulk(&cluster.client());
    let file = env.path().join("backup");
    cluster.cli(&["backup", file.to_str().unwrap()]).ok();
    let whole = fs::read(&file).unwrap();
    let dir = node.data_dir.display().to_string();

    let mut killed = Command::new(binary())
        .args(["restore", "-", "--data-dir", &dir])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut pipe = killed.stdin.take().unwrap();
    pipe.write_all(&whole[..whole.len() / 2]).unwrap();
    eventually(TIMEOUT, "the restore to begin", || node.data_dir.join("state/CURRENT").metadata());
    killed.kill().unwrap();
    killed.wait().unwrap();
    node.fail_to_start().assert_refused("InvalidArgument", &["restore", "interrupted"]);

    cluster::distkv_with(&["restore", "-", "--data-dir", &dir], whole).ok();
    node.start();
    assert_eq!(
        distkv(&["count", "bulk", "--endpoints", &node.address, "--timeout=30"]).ok(),
        "64\n"
    );
}
