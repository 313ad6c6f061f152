//! `distkv watch`: output, cursors and ways to stop it.

use std::io::{BufRead, BufReader};

use cluster::{Cluster, Lines, Running, TestEnv, distkv, distkv_with};
use serde_json::{Value, json};

/// The next JSON event without its cursor, and the cursor.
fn event(lines: &Lines) -> (Value, String) {
    let mut event: Value = serde_json::from_str(&lines.next()).unwrap();
    let cursor = event.as_object_mut().unwrap().remove("cursor").unwrap();
    (event, cursor.as_str().unwrap().to_owned())
}

#[track_caller]
fn assert_clean_exit(watch: Running) {
    let output = watch.wait();
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""));
}

#[test]
fn existing_keys_changes_and_expiry_are_printed() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    for key in ["app/b", "app/a", "other"] {
        cluster.cli(&["put", key, "0"]).ok();
    }
    let mut watch = cluster.spawn_cli(&["watch", "--prefix=app/", "--initial", "--mark-synced"]);
    let lines = watch.lines();
    for expected in ["put\tapp/a\t0", "put\tapp/b\t0", "synced"] {
        assert_eq!(lines.next(), expected);
    }
    cluster.cli(&["put", "other", "1"]).ok();
    cluster.cli(&["put", "app/a", "tab\tline\n", "--ttl=0.05"]).ok();
    assert_eq!(lines.next(), "put\tapp/a\ttab\\tline\\n");
    assert_eq!(lines.next(), "delete\tapp/a");
    cluster.cli(&["put", "app/b", ""]).ok();
    assert_eq!(lines.next(), "put\tapp/b\t");
    watch.signal("INT");
    assert_clean_exit(watch);
}

#[test]
fn a_cursor_resumes_in_another_process() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    let put = |value| -> u64 { cluster.cli(&["put", "key", value]).ok().trim().parse().unwrap() };
    let mut first = cluster.spawn_cli(&["watch", "key", "--json", "--mark-synced"]);
    let lines = first.lines();
    assert_eq!(event(&lines).0, json!({ "event": "synced" }));
    let revision = put("1");
    let (seen, cursor) = event(&lines);
    assert_eq!(seen, json!({ "event": "put", "key": "key", "value": "1", "revision": revision }));
    first.signal("TERM");
    assert_clean_exit(first);

    put("2");
    cluster.cli(&["delete", "key"]).ok();
    let mut second = cluster.spawn_cli(&["watch", "key", "--json", "--cursor", &cursor]);
    let lines = second.lines();
    assert_eq!(event(&lines).0["value"], "2");
    let (deleted, _) = event(&lines);
    assert_eq!((&deleted["event"], deleted.get("value")), (&json!("delete"), None));

    let truncated = &cursor[..cursor.len() / 2];
    for (key, cursor) in
        [("other", cursor.as_str()), ("key", truncated), ("key", "-?"), ("key", "")]
    {
        cluster
            .cli(&["watch", key, "--cursor", cursor])
            .assert_refused("InvalidArgument", &["cursor"]);
    }
    cluster.cli(&["watch"]).assert_usage_error("required");
    cluster.cli(&["watch", "key", "--prefix=k"]).assert_usage_error("cannot be used with");
}

#[test]
fn a_closed_or_full_pipe_does_not_keep_a_watch_running() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=1"]);
    let at = cluster.endpoints_flag();
    distkv(&["put", "a", "1", "--timeout=30", &at]).ok();
    distkv_with(&["put", "large", "-", "--timeout=30", &at], vec![b'x'; 2 << 20]).ok();

    let mut idle = cluster.spawn_cli(&["watch", "a", "--initial"]);
    let mut line = String::new();
    BufReader::new(idle.stdout()).read_line(&mut line).unwrap();
    assert_eq!(line, "put\ta\t1\n");
    assert_clean_exit(idle);

    let mut blocked = cluster.spawn_cli(&["watch", "large", "--initial"]);
    let mut pipe = BufReader::new(blocked.stdout());
    assert!(pipe.fill_buf().unwrap().starts_with(b"put\tlarge"));
    blocked.signal("TERM");
    assert_clean_exit(blocked);
}
