//! `put --ttl` and `ttl`, and TTLs in `dump` and `load`.

use std::time::Duration;

use cluster::{Cluster, Output, TestEnv, ensure, eventually};
use kvcore::api::{CallOptions, Expiry, PutOptions};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);

fn load(cluster: &Cluster, format: &str, lines: &str) -> Output {
    cluster.spawn_cli(&["load", "-", format]).finish(lines.into())
}

fn object(output: Output) -> Value {
    serde_json::from_str(&output.ok()).unwrap()
}

#[track_caller]
fn assert_ttl(cluster: &Cluster, key: &str, set: f64) {
    let remaining: f64 = cluster.cli(&["ttl", key]).ok().trim().parse().unwrap();
    assert!((set - 500.0..=set + 1.0).contains(&remaining), "{key}: {remaining} s of {set}");
}

#[test]
fn a_ttl_is_set_read_changed_and_reached() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let run = |arguments: &[&str]| cluster.cli(arguments);

    let revision = object(run(&["put", "key", "1", "--ttl=1000", "--json"]))["revision"].clone();
    assert_ttl(&cluster, "key", 1000.0);
    assert_eq!(run(&["ttl", "key", "--set=5000.25"]).ok(), "5000.25\n");
    assert_ttl(&cluster, "key", 5000.25);
    assert_eq!(object(run(&["ttl", "key", "--clear", "--json"])), json!({ "ttl": null }));
    let permanent = json!({ "ttl": null, "leased": false, "revision": revision });
    assert_eq!(object(run(&["ttl", "key", "--json"])), permanent);

    run(&["put", "key", "2", "--ttl=1000", "--if-absent"]).assert_refused("Conflict", &[]);
    assert_eq!(run(&["ttl", "key"]).ok(), "never\n");
    run(&["put", "key", "2", "--ttl=0.05"]).ok();
    eventually(TIMEOUT, "the key to expire", || {
        ensure(run(&["get", "key"]).stderr == "absent\n", "it exists")
    });
    for arguments in [&["ttl", "key"][..], &["ttl", "key", "--set=1"], &["ttl", "key", "--clear"]] {
        let output = run(arguments);
        assert_eq!((output.code, &*output.stdout, &*output.stderr), (Some(1), "", "absent\n"));
    }

    for ttl in ["0", "-1", "NaN", "inf", "-inf", "1e30"] {
        run(&["put", "key", "1", "--ttl", ttl]).assert_usage_error("ttl is out of range");
        run(&["ttl", "key", "--set", ttl]).assert_usage_error("ttl is out of range");
    }
    run(&["put", "key", "1", "--ttl=soon"]).assert_usage_error("not a number of seconds");
    run(&["ttl", "key", "--set=1", "--clear"]).assert_usage_error("cannot be used with");
}

#[test]
fn dump_and_load_keep_ttls() {
    let env = TestEnv::new();
    let source = Cluster::of(&env, 1, &["--partitions=4"]);
    let revision = source.cli(&["put", "permanent", "1"]).ok();
    let permanent =
        format!("{{\"key\":\"permanent\",\"value\":\"1\",\"revision\":{}}}\n", revision.trim());
    assert_eq!(source.cli(&["dump"]).ok(), permanent);

    source.cli(&["put", "timed", "2", "--ttl=1000"]).ok();
    let client = source.client();
    let lease = client.lease(Duration::from_secs(3000), CallOptions::default()).wait().unwrap();
    let expiry = Expiry::Lease(lease.id());
    client
        .put("leased".into(), "3".into(), PutOptions { expiry, ..PutOptions::default() })
        .wait()
        .unwrap();
    assert_eq!(object(source.cli(&["ttl", "leased", "--json"]))["leased"], true);

    let copy = Cluster::bootstrap(vec![env.node("copy")], &["--partitions=2"]);
    for format in ["--format=json", "--format=tsv"] {
        let dump = source.cli(&["dump", format]).ok();
        assert_eq!(dump.matches("ttl_ms").count(), 2, "{dump}");
        for key in ["permanent", "timed", "leased"] {
            copy.cli(&["put", key, "old", "--ttl=9000"]).ok();
        }
        assert_eq!(load(&copy, format, &dump).ok(), "loaded 3\n");
        assert_eq!(copy.cli(&["scan"]).ok(), "leased\t3\npermanent\t1\ntimed\t2\n");
        assert_eq!(copy.cli(&["ttl", "permanent"]).ok(), "never\n");
        assert_ttl(&copy, "timed", 1000.0);
        assert_ttl(&copy, "leased", 3000.0);
        assert_eq!(object(copy.cli(&["ttl", "leased", "--json"]))["leased"], false);
    }

    let lines = "a\t1\tttl_ms=1000000\nb\t1\na\t2\nb\t2\tttl_ms=1000000\nc\t1\tttl_ms=0\n";
    load(&copy, "--format=tsv", lines).assert_refused("InvalidArgument", &["ttl_ms", "line=`5`"]);
    assert_eq!(copy.cli(&["scan", "--end=d"]).ok(), "a\t2\nb\t2\n");
    assert_eq!(copy.cli(&["ttl", "a"]).ok(), "never\n");
    assert_ttl(&copy, "b", 1000.0);
}

#[test]
fn ttls_are_kept_across_many_batches_and_pages() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    let line = |n: usize| format!("{n:05}\tv{}\n", ["", "\tttl_ms=1000000"][n % 2]);
    let lines: String = (0..12_000).map(line).collect();
    assert_eq!(load(&cluster, "--format=tsv", &lines).ok(), "loaded 12000\n");
    let dump = cluster.cli(&["dump", "--format=tsv"]).ok();
    assert_eq!(dump.lines().count(), 12_000);
    for (dumped, loaded) in dump.lines().zip(lines.lines()) {
        assert_eq!(
            dumped.trim_end_matches(char::is_numeric),
            loaded.trim_end_matches(char::is_numeric)
        );
    }
}

#[test]
fn a_stale_dump_needs_no_quorum() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=1"]);
    cluster.cli(&["put", "key", "1", "--ttl=1000"]).ok();
    cluster.wait_settled();
    let led = |nth: &usize| !cluster.nodes[*nth].led_partitions().unwrap().is_empty();
    // The leader has applied the put.
    let leader = (0..3).find(led).unwrap();
    (0..3).filter(|nth| *nth != leader).for_each(|nth| cluster.nodes[nth].kill());
    let dump = cluster.cli(&["dump", "--format=tsv", "--consistency=stale"]).ok();
    assert!(dump.starts_with("key\t1\tttl_ms="), "{dump}");
}
