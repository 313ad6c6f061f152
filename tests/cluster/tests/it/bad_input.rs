//! Invalid input is rejected with the right error kind, argument name and limit, and has no side effects.

use std::net::TcpListener;

use cluster::{Cluster, Exit, TestEnv, TestNode, distkv, distkv_with, unused_address};

const KEY_BYTES: usize = 16 * 1024;
const VALUE_BYTES: usize = 8 * 1024 * 1024;

#[test]
fn keys_and_values_have_limits() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    let endpoints = format!("--endpoints={}", cluster.nodes[0].address);
    let long = "k".repeat(KEY_BYTES + 1);
    let at_limit = "k".repeat(KEY_BYTES);

    for command in ["put", "get", "delete"] {
        let call = |key: &str| match command {
            "put" => distkv(&[command, key, "value", &endpoints]),
            _ => distkv(&[command, key, &endpoints]),
        };
        call("").assert_refused("InvalidArgument", &["key is empty", "`16384`"]);
        call(&long).assert_refused("TooLarge", &["key", "`16385`", "`16384`"]);
        let allowed = call(&at_limit);
        assert!(!allowed.stderr.contains("error:"), "a key at the limit: {:?}", allowed.stderr);
    }

    let too_much = distkv_with(&["put", "k", "-", &endpoints], vec![b'v'; VALUE_BYTES + 1]);
    too_much.assert_refused("TooLarge", &["value", "`8388609`", "`8388608`"]);
    let far_too_much = distkv_with(&["put", "k", "-", &endpoints], vec![b'v'; 4 * VALUE_BYTES]);
    far_too_much.assert_refused("TooLarge", &["value", "`8388608`"]);
    assert_eq!(distkv(&["get", "k", &endpoints]).code, Some(1), "nothing of it was written");

    let most = vec![b'v'; VALUE_BYTES];
    distkv_with(&["put", "k", "-", &endpoints, "--timeout=20"], most.clone()).ok();
    let got = distkv(&["get", "k", &endpoints, "--timeout=20"]).ok();
    assert_eq!(got.len(), VALUE_BYTES + 1, "a value at the limit, and a newline");
    assert!(got.as_bytes().starts_with(&most));

    distkv(&["put", "empty", "", &endpoints]).ok();
    assert_eq!(distkv(&["get", "empty", &endpoints]).ok(), "\n", "an empty value is a value");
}

#[test]
fn an_invalid_command_line_is_a_usage_error() {
    for line in [
        vec![],
        vec!["fly"],
        vec!["get"],
        vec!["put", "key"],
        vec!["get", "key", "--timeout", "soon"],
        vec!["get", "key", "--timeout", "0"],
        vec!["get", "key", "another"],
        vec!["get", "key", "--lease", "--consistency", "stale"],
        vec!["get", "key", "--revision", "--json"],
        vec!["get", "key", "--prefer", "farthest"],
        vec!["get", "key", "--raw", "--json"],
        vec!["--timeout", "5"],
        vec!["--endpoints", "127.0.0.1:1", "inspect", "dir"],
        vec!["scan", "--limit", "some"],
        vec!["dump", "--format", "xml"],
        vec!["load"],
        vec!["load", "file", "--batch", "0"],
        vec!["load", "file", "--dry-run", "--resume"],
        vec!["load", "file", "--key-column", "0"],
        vec!["load", "file", "--delimiter", "::"],
        vec!["load", "file", "--encoding", "ebcdic"],
        vec!["completion", "tcsh"],
        vec!["serve", "--partitions", "many"],
        vec!["serve", "--no-such-flag"],
        vec!["serve", "--memory-limit", "plenty"],
        vec!["verify"],
        vec!["inspect"],
    ] {
        let output = distkv(&line);
        assert_eq!((output.code, output.stdout.as_str()), (Some(2), ""), "{line:?}: {output:?}");
        assert!(!output.stderr.is_empty(), "{line:?} printed no error");
    }
}

#[test]
fn endpoints_that_do_not_parse_or_answer_are_named() {
    distkv(&["get", "k", "--endpoints=127.0.0.1"])
        .assert_refused("InvalidArgument", &["`127.0.0.1`"]);
    let unreachable = unused_address();
    distkv(&["get", "k", "--endpoints", &unreachable, "--timeout=1"])
        .assert_refused("Unavailable", &[&unreachable]);
}

#[test]
fn settings_out_of_range_are_named() {
    let env = TestEnv::new();
    for (flag, words) in [
        ("--listen=here", &["listen", "`here`"][..]),
        ("--listen=127.0.0.1", &["listen", "`127.0.0.1`"]),
        ("--advertise=here", &["address", "`here`"]),
        ("--join=127.0.0.1:1,nowhere", &["address", "`nowhere`"]),
        ("--partitions=48", &["partitions", "`48`", "power of two from 1 to 4096"]),
        ("--replication-factor=0", &["replication_factor", "`0`", "1 to 9"]),
        ("--vnodes=5000", &["vnodes", "`5000`", "1 to 4096"]),
        ("--weight=0", &["weight", "`0`", "0.01 to 100"]),
        ("--memory-limit=1MiB", &["`memory_limit`", "`1048576`", "least=`16777216`"]),
        ("--log-budget=1MiB", &["`log_budget`", "`1048576`", "least=`67108864`"]),
        ("--disk-reserve=1KiB", &["`disk_reserve`", "least=`1048576`"]),
        ("--snapshot-rate=0", &["`snapshot_rate`", "`0`", "least=`1048576`"]),
        ("--compaction-rate=64GiB", &["`compaction_rate`", "most=`17179869184`"]),
    ] {
        let dir = env.path().join("untouched");
        let output = distkv(&["serve", flag, "--data-dir", dir.to_str().unwrap()]);
        output.assert_refused("InvalidArgument", words);
        assert!(!dir.exists(), "{flag}: the directory was not created");
    }
}

#[test]
fn config_errors_name_the_file_and_the_cause() {
    let env = TestEnv::new();
    let file = env.path().join("node.toml");
    let path = file.to_str().unwrap();
    let serve = || distkv(&["serve", "--in-memory", "--config", path]);

    serve().assert_refused("InvalidArgument", &["cannot be read", path]);
    for (text, words) in [
        ("listen_address = \"x\"", &["`listen_address`", "`listen`", "`start_timeout`"][..]),
        ("\npartitions = \"many\"", &["line=`2`"]),
        ("listen = ", &["line=`1`"]),
        ("weight = 1000", &["weight", "`1000`", "0.01 to 100"]),
    ] {
        std::fs::write(&file, text).unwrap();
        serve().assert_refused("InvalidArgument", words);
        if !text.starts_with("weight") {
            serve().assert_refused("InvalidArgument", &[path]);
        }
    }
    std::fs::write(&file, [0xff, 0xfe]).unwrap();
    serve().assert_refused("InvalidArgument", &[path]);
}

#[test]
fn flags_override_the_config_file() {
    let env = TestEnv::new();
    let file = env.path().join("node.toml");
    std::fs::write(&file, "partitions = 8\nlisten = \"127.0.0.1:1\"\nzone = \"rack-1\"\n").unwrap();
    let mut node = env.node("configured").with(&["--config", file.to_str().unwrap()]);
    node.start();
    assert_eq!(node.status().unwrap().partitions, 8);
    assert_eq!(node.members().unwrap()[0].zone.as_deref(), Some("rack-1"));
}

#[test]
fn a_port_in_use_is_reported_and_the_directory_released() {
    let env = TestEnv::new();
    let mut node = env.node("late");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    node.address = taken.local_addr().unwrap().to_string();
    node.fail_to_start().assert_refused("InvalidArgument", &[&node.address.clone()]);
    node.address = unused_address();
    node.start();
    drop(taken);
}

#[test]
fn a_directory_in_use_is_reported_and_the_port_released() {
    let env = TestEnv::new();
    let mut owner = env.node("owner");
    let ready = owner.start();
    distkv(&["put", "whose", "the owner's", "--endpoints", &owner.address]).ok();

    let mut second = env.node("second");
    second.data_dir = owner.data_dir.clone();
    refused_by_directory(&mut second, "in use");
    assert!(TcpListener::bind(&second.address).is_ok(), "the port is free again");

    assert!(owner.is_running());
    let got = distkv(&["get", "whose", "--endpoints", &owner.address]).ok();
    assert_eq!(got, "the owner's\n", "the owner is unaffected");
    owner.kill();
    let successor = second.start();
    assert_eq!(
        (successor.node, successor.cluster),
        (ready.node, ready.cluster),
        "a dead owner's lock is gone"
    );
}

#[test]
fn verify_and_inspect_need_a_stopped_node() {
    let env = TestEnv::new();
    let mut node = env.node("inspected");
    let dir = node.data_dir.display().to_string();
    for command in ["verify", "inspect"] {
        distkv(&[command, &dir]).assert_refused("InvalidArgument", &["no such", &dir]);
    }
    node.start();
    for command in ["verify", "inspect"] {
        distkv(&[command, &dir]).assert_refused("InvalidArgument", &["in use", &dir]);
    }
    node.kill();
    assert!(distkv(&["verify", &dir]).ok().ends_with("\nsound\n"));
    assert!(distkv(&["inspect", &dir]).ok().contains("metadata"));
    let empty = env.path().join("empty");
    std::fs::create_dir(&empty).unwrap();
    for command in ["verify", "inspect"] {
        distkv(&[command, empty.to_str().unwrap()]).assert_refused("NotFound", &["empty"]);
    }
    assert_eq!(std::fs::read_dir(&empty).unwrap().count(), 0, "nothing was left behind");
}

#[test]
fn a_file_as_data_directory_is_rejected() {
    let env = TestEnv::new();
    let mut node = env.node("file");
    std::fs::write(&node.data_dir, "not a directory").unwrap();
    refused_by_directory(&mut node, "directory");
    let text = std::fs::read_to_string(&node.data_dir).unwrap();
    assert_eq!(text, "not a directory", "it was left alone");
}

#[track_caller]
fn refused_by_directory(node: &mut TestNode, word: &str) {
    let dir = node.data_dir.display().to_string();
    let exit: Exit = node.fail_to_start();
    exit.assert_refused("InvalidArgument", &[word, &dir]);
}
