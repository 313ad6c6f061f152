//! `distkv watch`: output, cursors and ways to stop it.

use std::io::{BufRead, BufReader};

use cluster::{Cluster, Lines, Ran, Running, Stage, distkv, distkv_with};
use serde_json::{Value, json};

fn begin(cluster: &Cluster, arguments: &[&str]) -> Running {
    Running::begin(&[arguments, &["--timeout=30", "--endpoints", &cluster.endpoints()]].concat())
}

fn run(cluster: &Cluster, arguments: &[&str]) -> Ran {
    begin(cluster, arguments).finish(Vec::new())
}

/// The next JSON event without its cursor, and the cursor.
fn event(lines: &Lines) -> (Value, String) {
    let mut event: Value = serde_json::from_str(&lines.next()).unwrap();
    let cursor = event.as_object_mut().unwrap().remove("cursor").unwrap();
    (event, cursor.as_str().unwrap().to_owned())
}

#[track_caller]
fn assert_clean_exit(watch: Running) {
    let ran = watch.finish(Vec::new());
    assert_eq!((ran.code, ran.stderr.as_str()), (Some(0), ""));
}

#[test]
fn existing_keys_changes_and_expiry_are_printed() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=4"]);
    for key in ["app/b", "app/a", "other"] {
        run(&cluster, &["put", key, "0"]).ok();
    }
    let mut watch = begin(&cluster, &["watch", "--prefix=app/", "--initial", "--mark-synced"]);
    let lines = watch.lines();
    for expected in ["put\tapp/a\t0", "put\tapp/b\t0", "synced"] {
        assert_eq!(lines.next(), expected);
    }
    run(&cluster, &["put", "other", "1"]).ok();
    run(&cluster, &["put", "app/a", "tab\tline\n", "--ttl=0.05"]).ok();
    assert_eq!(lines.next(), "put\tapp/a\ttab\\tline\\n");
    assert_eq!(lines.next(), "delete\tapp/a");
    run(&cluster, &["put", "app/b", ""]).ok();
    assert_eq!(lines.next(), "put\tapp/b\t");
    watch.signal("INT");
    assert_clean_exit(watch);
}

#[test]
fn a_cursor_resumes_in_another_process() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=4"]);
    let put = |value| -> u64 { run(&cluster, &["put", "key", value]).ok().trim().parse().unwrap() };
    let mut first = begin(&cluster, &["watch", "key", "--json", "--mark-synced"]);
    let lines = first.lines();
    assert_eq!(event(&lines).0, json!({ "event": "synced" }));
    let revision = put("1");
    let (seen, cursor) = event(&lines);
    assert_eq!(seen, json!({ "event": "put", "key": "key", "value": "1", "revision": revision }));
    first.signal("TERM");
    assert_clean_exit(first);

    put("2");
    run(&cluster, &["delete", "key"]).ok();
    let mut second = begin(&cluster, &["watch", "key", "--json", "--cursor", &cursor]);
    let lines = second.lines();
    assert_eq!(event(&lines).0["value"], "2");
    let (deleted, _) = event(&lines);
    assert_eq!((&deleted["event"], deleted.get("value")), (&json!("delete"), None));

    let truncated = &cursor[..cursor.len() / 2];
    for (key, cursor) in
        [("other", cursor.as_str()), ("key", truncated), ("key", "-?"), ("key", "")]
    {
        run(&cluster, &["watch", key, "--cursor", cursor])
            .assert_refused("InvalidArgument", &["cursor"]);
    }
    run(&cluster, &["watch"]).assert_usage_error("required");
    run(&cluster, &["watch", "key", "--prefix=k"]).assert_usage_error("cannot be used with");
}

#[test]
fn a_closed_or_full_pipe_does_not_keep_a_watch_running() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=1"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    distkv(&["put", "a", "1", "--timeout=30", &at]).ok();
    distkv_with(&["put", "large", "-", "--timeout=30", &at], vec![b'x'; 2 << 20]).ok();

    let mut idle = begin(&cluster, &["watch", "a", "--initial"]);
    let mut line = String::new();
    BufReader::new(idle.stdout()).read_line(&mut line).unwrap();
    assert_eq!(line, "put\ta\t1\n");
    assert_clean_exit(idle);

    let mut blocked = begin(&cluster, &["watch", "large", "--initial"]);
    let mut pipe = BufReader::new(blocked.stdout());
    assert!(pipe.fill_buf().unwrap().starts_with(b"put\tlarge"));
    blocked.signal("TERM");
    assert_clean_exit(blocked);
}
