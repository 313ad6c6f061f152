//! `distkv load` with files from editors, spreadsheets, etcd and Consul.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use cluster::{Cluster, TestEnv, binary, distkv, distkv_with, peak_memory};
use serde_json::{Value, json};

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The pairs `a` = `1`, `b` = `2` and `c` = `3` in each format, with `@` in place of the last value.
const FILES: [(&str, &str); 6] = [
    ("b\t2\r\n\r\na\t1\r\nc\t@\r\n", "3"),
    ("sep=;\r\na;1\r\n;\r\nb;\"2\"\r\nc;@\r\n", "3"),
    (
        "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n{\"key\":\"c\",\"value\":@}\n",
        "\"3\"",
    ),
    (r#"[{"key":"a","value":"1"},{"key":"b","value":"2"},{"key":"c","value":@}]"#, "\"3\""),
    (
        r#"[{"key":"a","flags":0,"value":"MQ=="},{"key":"b","flags":0,"value":"Mg=="},{"key":"c","flags":0,"value":@}]"#,
        "\"Mw==\"",
    ),
    (
        r#"{"header":{},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg==","value":"Mg=="},{"key":"Yw==","value":@}],"count":3}"#,
        "\"Mw==\"",
    ),
];

#[test]
fn every_format_loads_from_stdin_and_resumes_from_a_file() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let run = |line: &[&str]| distkv(&[&[at.as_str(), "--timeout=30s"], line].concat());
    let clear = || ["a", "b", "c"].map(|key| run(&["delete", key]).ok());
    let file = env.path().join("input");
    let path = file.to_str().unwrap();

    for (template, last) in FILES {
        for encode in [|text: &str| text.as_bytes().to_vec(), utf16] {
            let complete = encode(&template.replace('@', last));
            let output = distkv_with(&["load", "-", "--timeout=30s", &at], complete.clone());
            assert_eq!((output.stdout.as_str(), output.stderr.as_str()), ("loaded 3\n", ""));
            assert_eq!(run(&["scan"]).ok(), "a\t1\nb\t2\nc\t3\n");
            clear();

            fs::write(&file, encode(&template.replace('@', "\"\\q"))).unwrap();
            run(&["load", path]).assert_refused("InvalidArgument", &[path, "line="]);
            assert_eq!(run(&["scan"]).ok(), "a\t1\nb\t2\n");
            clear();
            fs::write(&file, complete).unwrap();
            assert_eq!(run(&["load", path, "--resume"]).ok(), "loaded 1, after 2 before\n");
            assert_eq!(run(&["scan"]).ok(), "c\t3\n");
            clear();
        }
    }
}

#[test]
fn a_checkpoint_of_another_file_or_other_flags_is_refused() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let file = env.path().join("input.csv");
    let load = ["load", file.to_str().unwrap(), "--resume", "--timeout=30s", &at];
    fs::write(&file, "a,1\nb,2\nbad\n").unwrap();
    distkv(&load).assert_refused("InvalidArgument", &["line=`3`"]);
    for (text, flag) in
        [("a,1\nb,2\nc,3\nd,4\n", "--header"), ("a,11\nb,2\nc,3\n", "--json"), ("a,1\n", "--json")]
    {
        fs::write(&file, text).unwrap();
        distkv(&[&load[..], &[flag]].concat())
            .assert_refused("InvalidArgument", &["does not match"]);
    }
    assert_eq!(distkv(&["scan", &at]).ok(), "a\t1\nb\t2\n");
}

#[test]
fn a_dump_escapes_what_load_would_strip() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory"]);
    let at = cluster.endpoints_flag();
    distkv(&["put", "\u{feff}a", "1\r", "--timeout=30s", &at]).ok();
    let dump = distkv(&["dump", "--format=tsv", &at]).ok();
    assert_eq!(dump, "\\xef\\xbb\\xbfa\t1\\x0d\n");
    distkv(&["delete", "\u{feff}a", &at]).ok();
    distkv_with(&["load", "-", &at], dump.into()).ok();
    assert_eq!(distkv(&["scan", &at]).ok(), "\u{feff}a\t1\r\n");
}

#[test]
fn a_dry_run_checks_the_whole_input_without_a_cluster() {
    let dry_run = |flags: &[&str], input: &str| {
        distkv_with(
            &[&["load", "-", "--dry-run", "--endpoints=invalid"], flags].concat(),
            input.into(),
        )
    };
    let rows: String = (1..=7).map(|n| format!("k{n};{n}\n")).collect();
    let table = format!("key;value\n{rows}");
    assert_eq!(
        dry_run(&["--header"], &table).ok(),
        "format: csv, delimiter ';', UTF-8\nwould load 7\nk1\t1\nk2\t2\nk3\t3\nk4\t4\nk5\t5\n"
    );
    dry_run(&[], &table).assert_refused("InvalidArgument", &["--header", "--no-header"]);
    dry_run(&["--header"], &format!("{table}bad\n"))
        .assert_refused("InvalidArgument", &["line=`9`"]);

    let summary: Value =
        serde_json::from_str(&dry_run(&["--json"], "a\t\\xff\tttl_ms=5\n").ok()).unwrap();
    let first = [json!({ "key": "a", "value_base64": "/w==", "ttl_ms": 5 })];
    assert_eq!(
        summary,
        json!({ "format": "tsv", "delimiter": null, "encoding": "UTF-8", "count": 1, "first": first })
    );
}

#[test]
fn memory_does_not_grow_with_a_document_on_one_line() {
    let mut child = Command::new(binary())
        .args(["load", "-", "--dry-run"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let entries = format!(r#"{{"key":"YQ==","value":"{}"}},"#, "QUFB".repeat(250)).repeat(1000);
    stdin.write_all(br#"{"header":{},"kvs":["#).unwrap();
    let [before, after] = [2, 16].map(|megabytes| {
        (0..megabytes).for_each(|_| stdin.write_all(entries.as_bytes()).unwrap());
        peak_memory(child.id())
    });
    stdin.write_all(br#"{"key":"Yg=="}]}"#).unwrap();
    drop(stdin);
    let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    assert!(output.starts_with("format: etcd, UTF-8\nwould load 18001\n"), "{output}");
    assert!(after < before + (4 << 20), "{before} bytes, then {after}");
}
