//! Durations, URLs, `~` and flags before the command.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster::{Cluster, Process, TestEnv, binary, distkv, distkv_with, unused_address};

#[test]
fn connection_flags_take_units_and_urls_and_may_come_first() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory", "--start-timeout=1m"]);
    let url = format!("http://{}/", cluster.endpoints());
    let run = |line: &[&str]| distkv(&[&["--endpoints", &url, "--timeout=30s"], line].concat());
    for key in ["a", "b1", "b2", "b3", "c"] {
        run(&["put", key, "1", "--ttl=2h"]).ok();
    }
    let left: f64 = run(&["ttl", "a"]).ok().trim().parse().unwrap();
    assert!((7000.0..=7201.0).contains(&left), "{left}");
    assert_eq!(run(&["ttl", "a", "--set=1m30s"]).ok(), "90\n");
    assert_eq!(
        run(&["lock", "job", "--ttl=1m", "--wait=30s", "--", "echo", "--timeout"]).ok(),
        "--timeout\n"
    );
    assert_eq!(run(&["scan", "--prefix=b", "--start=b2", "--keys-only"]).ok(), "b2\nb3\n");
    assert_eq!(run(&["scan", "--prefix=b", "--end=b2", "--keys-only"]).ok(), "b1\n");
    run(&["upgrade", "status"]).ok();

    let https = format!("--endpoints=https://{}", cluster.endpoints());
    run(&["get", "a", &https]).assert_refused("InvalidArgument", &["needs TLS"]);
    run(&["get", "a", "--timeout=25h"]).assert_usage_error("0.001 to 86400");
}

#[test]
fn get_raw_writes_only_the_value() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let value = Vec::from_iter(0..=255);
    distkv_with(&["put", "k", "-", "--timeout=30s", &at], value.clone()).ok();
    assert_eq!(
        Command::new(binary()).args(["get", "k", "--raw", &at]).output().unwrap().stdout,
        value
    );
    let absent = distkv(&["get", "absent", "--raw", &at]);
    assert_eq!((absent.code, absent.stdout.as_str()), (Some(1), ""));
}

/// Runs a command that must succeed, with this home directory and a working directory inside it.
#[track_caller]
fn run_at_home(home: &Path, line: &str) -> String {
    let mut command = Command::new(binary());
    let output = command
        .args(line.split(' '))
        .env("HOME", home)
        .current_dir(home.join("cwd"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_tilde_is_the_home_directory_in_every_path() {
    let env = TestEnv::new();
    let home = env.path();
    let address = unused_address();
    fs::create_dir(home.join("cwd")).unwrap();
    run_at_home(home, "certs ca ~/ca");
    run_at_home(home, "certs node 127.0.0.1 --ca=~/ca --out=~/node");
    run_at_home(home, "certs client root --ca=~/ca --out=~/root");
    let config = format!(
        "data_dir = \"~/store\"\ntls_dir = \"~/node\"\nlisten = \"{address}\"\npartitions = 2\ndisk_reserve = 0\nstart_timeout = \"1m\"\n"
    );
    fs::write(home.join("node.toml"), config).unwrap();
    let flags = ["--config=~/node.toml".into()];
    let variables = vec![("HOME", home.into())];
    let mut node = Process::spawn("node", binary(), &flags, variables, &home.join("node.log"));
    let timeout = Duration::from_secs(60);
    node.wait_ready(timeout).unwrap();

    let connection = format!("--endpoints=https://{address} --timeout=30s");
    let root = |line: &str| run_at_home(home, &format!("{connection} --tls-dir ~/root {line}"));
    fs::write(home.join("in.csv"), "a,1\n").unwrap();
    assert_eq!(root("load ~/in.csv"), "loaded 1\n");
    root("dump ~/out.tsv --format=tsv");
    assert_eq!(fs::read_to_string(home.join("out.tsv")).unwrap(), "a\t1\n");
    fs::write(home.join("token"), root("token create root")).unwrap();
    let get = format!("{connection} --tls-ca=~/ca/ca.crt --token-file=~/token get a");
    assert_eq!(run_at_home(home, &get), "1\n");
    root("backup ~/backup");
    node.signal("TERM");
    node.wait_exit(timeout);

    for line in [
        "verify ~/store",
        "inspect ~/store",
        "verify ~/backup",
        "restore ~/backup --data-dir=~/restored --keep-tokens",
        "salvage ~/store --out=~/salvaged",
        "man ~/man",
    ] {
        run_at_home(home, line);
    }
    for name in ["store", "restored", "salvaged", "man/distkv.1"] {
        assert!(home.join(name).exists(), "{name}");
    }
    assert_eq!(fs::read_dir(home.join("cwd")).unwrap().count(), 0);
}
