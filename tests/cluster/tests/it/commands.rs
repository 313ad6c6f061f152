//! `load`, `scan` and `dump` round-trip data, and an interrupted load or dump can be resumed.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Running, TestEnv, distkv, distkv_with, eventually};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Lines of the file that is loaded.
const LINES: usize = 4000;

/// Sorted lines whose values use every kind of escape.
fn lines() -> String {
    (0..LINES)
        .map(|n| format!("key-{n:05}\tvalue {n} of \\t\\n\\\\ \\xff and ä{:60}\n", ""))
        .collect()
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text:?}"))
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn an_interrupted_load_resumes() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8"]);
    let at = cluster.endpoints_flag();
    let file = env.path().join("lines");
    let progress = env.path().join("lines.progress");
    let text = lines();
    fs::write(&file, &text).unwrap();
    let load = ["load", path(&file), "--format=tsv", "--timeout=20", &at];

    // Line by line, so that it is far from done when it is killed.
    let loading = Running::spawn(&[&load[..], &["--batch=1"]].concat());
    let earlier = eventually(TIMEOUT, "something to be acknowledged", || {
        fs::read_to_string(&progress).map(|text| json(&text))
    });
    loading.kill();
    // The checkpoint may have advanced before the kill.
    let checkpoint = fs::read_to_string(&progress).map(|text| json(&text)).unwrap();
    assert!(checkpoint["lines"].as_u64() >= earlier["lines"].as_u64(), "{earlier} {checkpoint}");
    let offset = checkpoint["offset"].as_u64().unwrap();
    let before = checkpoint["lines"].as_u64().unwrap();
    let (acknowledged, rest) = text.split_at(usize::try_from(offset).unwrap());
    assert_eq!(acknowledged.lines().count() as u64, before);
    assert!(acknowledged.ends_with('\n') && !rest.is_empty(), "{checkpoint}");
    let limit = format!("--limit={before}");
    assert_eq!(distkv(&["scan", &limit, "--timeout=20", &at]).ok(), acknowledged);

    // This change survives, because its line is not loaded again.
    distkv(&["put", "key-00000", "changed", "--timeout=20", &at]).ok();
    let output = distkv(&[&load[..], &["--resume"]].concat()).ok();
    assert_eq!(output, format!("loaded {}, after {before} before\n", LINES as u64 - before));
    assert!(!progress.exists(), "there is nothing left to resume");
    assert_eq!(distkv(&["get", "key-00000", &at]).ok(), "changed\n");
    let first = text.split_inclusive('\n').next().unwrap().as_bytes().to_vec();
    let output = distkv_with(&["load", "-", "--format=tsv", "--json", &at], first).ok();
    assert_eq!(json(&output), json!({ "loaded": 1, "before": 0 }));

    // The data round-trips in both formats.
    let dumped = env.path().join("dumped");
    let dump = ["dump", path(&dumped), "--timeout=20", &at];
    let output = distkv(&[&dump[..], &["--format=tsv"]].concat()).ok();
    assert_eq!(output, format!("dumped {LINES}\n"));
    assert!(fs::read_to_string(&dumped).unwrap() == text, "the dump is not what was loaded");
    distkv(&dump).ok();
    assert!(!env.path().join("dumped.part").exists());

    let copy = Cluster::of(&env, 1, &["--partitions=4", "--in-memory"]);
    let at_copy = copy.endpoints_flag();
    let output = distkv(&["load", path(&dumped), "--timeout=20", &at_copy]).ok();
    assert_eq!(output, format!("loaded {LINES}\n"));
    let output = distkv(&["dump", "--format=tsv", "--timeout=20", &at_copy]).ok();
    assert!(output == text, "the copy is not what was loaded");
    let output = distkv(&["dump", "--prefix=key-0001", "--format=tsv", &at_copy]).ok();
    assert_eq!(
        output.lines().collect::<Vec<_>>(),
        text.lines().skip(10).take(10).collect::<Vec<_>>()
    );

    // Closing the pipe early is not an error.
    let mut scan = Running::spawn(&["scan", "--timeout=20", &at]);
    let mut line = String::new();
    BufReader::new(scan.stdout()).read_line(&mut line).unwrap();
    assert_eq!(Some(line.as_str()), text.split_inclusive('\n').next());
    let output = scan.wait();
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""), "{output:?}");
}

#[test]
fn a_load_stops_at_a_bad_line_and_resumes_once_it_is_fixed() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let file = env.path().join("lines");
    let progress = env.path().join("lines.progress");
    let text = "a\t1\nb\t2\nc 3\nd\t4\n";
    fs::write(&file, text).unwrap();
    let load = ["load", path(&file), "--format=tsv", &at];
    distkv(&load).assert_refused("InvalidArgument", &["no tab", "line=`3`", path(&file)]);
    assert_eq!(distkv(&["scan", &at]).ok(), "a\t1\nb\t2\n", "earlier lines are loaded");
    let saved = json(&fs::read_to_string(&progress).unwrap());
    assert_eq!((&saved["offset"], &saved["lines"]), (&json!(8), &json!(2)));

    fs::write(&file, text.replace("c 3", "c\t3")).unwrap();
    let other = Cluster::of(&env, 1, &["--in-memory"]);
    other
        .cli(&["load", path(&file), "--format=tsv", "--resume"])
        .assert_refused("InvalidArgument", &["another cluster", "without --resume"]);
    assert_eq!(other.cli(&["scan"]).ok(), "");
    let output = distkv(&[&load[..], &["--resume"]].concat()).ok();
    assert_eq!(output, "loaded 2, after 2 before\n");
    assert_eq!(distkv(&["scan", &at]).ok(), "a\t1\nb\t2\nc\t3\nd\t4\n");

    // Batches run concurrently, but writes to one key stay in order.
    let repeated: String = (0..500).map(|n| format!("again\t{n}\n")).collect();
    distkv_with(&["load", "-", "--format=tsv", "--batch=2", &at], repeated.into_bytes()).ok();
    assert_eq!(distkv(&["get", "again", &at]).ok(), "499\n");

    let absent = env.path().join("absent");
    distkv(&["load", path(&absent), &at]).assert_refused("InvalidArgument", &[path(&absent)]);
    distkv(&["dump", path(env.path()), &at]).assert_refused("InvalidArgument", &[path(env.path())]);
}

#[test]
fn an_interrupted_dump_resumes() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let file = env.path().join("dumped");
    let part = env.path().join("dumped.part");
    let text = lines();
    distkv_with(&["load", "-", "--format=tsv", "--timeout=20", &at], text.clone().into()).ok();
    let dump = ["dump", path(&file), "--format=tsv", "--timeout=20", &at];
    let resume = [&dump[..], &["--resume", "--no-snapshot"]].concat();

    // A killed dump may end in the middle of a line.
    let (before, after) = text.split_at(text.len() / 2);
    let (whole, piece) = before.split_at(before.rfind('\n').unwrap() + 1);
    assert!(!piece.is_empty());
    fs::write(&part, before).unwrap();
    distkv(&[&dump[..], &["--resume"]].concat())
        .assert_refused("InvalidArgument", &["--no-snapshot"]);
    // Only the keys after those already dumped are read.
    distkv(&["put", "key-00000", "changed", "--timeout=20", &at]).ok();
    distkv(&["put", "key-99999", "new", "--timeout=20", &at]).ok();
    let output = distkv(&[&resume[..], &["--json", "--consistency=lease"]].concat()).ok();
    let lines = whole.lines().count();
    assert_eq!(json(&output), json!({ "dumped": LINES + 1 - lines, "before": lines }));
    let dumped = fs::read_to_string(&file).unwrap();
    assert!(dumped == format!("{text}key-99999\tnew\n"), "{after:.100} is not what follows");
    assert!(!part.exists(), "there is nothing left to resume");

    // Resuming works with a prefix, but rejects a partial file of another prefix or format.
    fs::write(&part, before).unwrap();
    distkv(&[&resume[..], &["--prefix=other"]].concat())
        .assert_refused("InvalidArgument", &["another prefix", path(&part)]);
    distkv(&["dump", path(&file), "--resume", "--no-snapshot", &at])
        .assert_refused("InvalidArgument", &["last line is invalid", path(&part)]);
    assert_eq!(fs::read_to_string(&part).unwrap(), before, "unchanged");
    let output = distkv(&[&resume[..], &["--prefix=key-0"]].concat()).ok();
    assert_eq!(output, format!("dumped {}, after {lines} before\n", LINES - lines));
    assert!(fs::read_to_string(&file).unwrap() == text, "the dump is not of the prefix");

    // A failed dump keeps the partial file. Without `--resume`, a dump starts over.
    fs::write(&part, before).unwrap();
    let unreachable = "--endpoints=127.0.0.1:1";
    distkv(&[
        "dump",
        path(&file),
        "--format=tsv",
        "--resume",
        "--no-snapshot",
        "--timeout=1",
        unreachable,
    ])
    .assert_refused("Unavailable", &[]);
    assert_eq!(fs::read_to_string(&part).unwrap(), whole);
    assert_eq!(distkv(&dump).ok(), format!("dumped {}\n", LINES + 1));
    assert!(!part.exists());
}

#[test]
fn output_follows_the_format_flags() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8", "--in-memory"]);
    let at = cluster.endpoints_flag();
    let run = |line: &[&str]| distkv(&[line, &[at.as_str()]].concat());

    assert_eq!(run(&["scan"]).ok(), "", "an empty result is not an error");
    let put = json(&run(&["put", "a\tkey", "1", "--json"]).ok());
    let revision = put["revision"].as_u64().unwrap();
    assert_eq!(put, json!({ "revision": revision }));
    distkv_with(&["put", "b", "-", &at], b"\xff\n".to_vec()).ok();
    run(&["put", "c", "3"]).ok();
    run(&["put", "ca", "4"]).ok();

    assert_eq!(run(&["scan"]).ok(), "a\\tkey\t1\nb\t\\xff\\n\nc\t3\nca\t4\n");
    assert_eq!(run(&["scan", "--keys-only", "--reverse"]).ok(), "ca\nc\nb\na\\tkey\n");
    assert_eq!(run(&["scan", "--prefix=c", "--consistency=stale"]).ok(), "c\t3\nca\t4\n");
    assert_eq!(run(&["scan", "--start=b", "--end=ca", "--keys-only"]).ok(), "b\nc\n");
    assert_eq!(run(&["scan", "--limit=1", "--reverse", "--prefer=nearest"]).ok(), "ca\t4\n");
    let objects: Vec<Value> =
        run(&["scan", "--json", "--limit=2"]).ok().lines().map(json).collect();
    assert_eq!(objects[0], json!({ "key": "a\tkey", "value": "1", "revision": revision }));
    assert_eq!(objects[1]["value_base64"], "/wo=");

    assert_eq!(run(&["get", "a\tkey", "--revision"]).ok(), format!("{revision}\t1\n"));
    let got = json(&run(&["get", "a\tkey", "--json"]).ok());
    let consistency = "linearizable";
    let output =
        json!({ "key": "a\tkey", "value": "1", "revision": revision, "consistency": consistency });
    assert_eq!(got, output);
    for how in ["--lease", "--consistency=lease", "--consistency=stale", "--prefer=nearest"] {
        assert_eq!(run(&["get", "c", how]).ok(), "3\n", "{how}");
    }
    let gone = run(&["get", "nothing", "--json"]);
    assert_eq!((gone.code, gone.stdout.as_str(), gone.stderr.as_str()), (Some(1), "", "absent\n"));
    for existed in [true, false] {
        let deleted = run(&["delete", "c", "--json"]).ok();
        assert_eq!(json(&deleted), json!({ "existed": existed }));
    }
    for paused in [true, false] {
        let output = run(&[if paused { "pause" } else { "resume" }, "--json"]).ok();
        assert_eq!(json(&output), json!({ "paused": paused }));
    }
    let node = cluster.nodes[0].ready().node.as_str();
    let output = run(&["transfer", "0", node, "--json"]).ok();
    assert_eq!(json(&output), json!({ "partition": 0, "node": node }));
}

#[test]
fn leave_prints_json() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=4", "--in-memory"]);
    let at = format!("--endpoints={}", cluster.nodes[0].address);
    let node = cluster.nodes[1].ready().node.clone();
    let output = distkv(&["leave", &node, "--json", "--timeout=20", &at]).ok();
    assert_eq!(json(&output), json!({ "node": node, "left": true }));
    cluster.nodes[1].wait_exit(TIMEOUT).assert_success();

    let node = cluster.nodes[2].ready().node.clone();
    let output = distkv(&["leave", &node, "--no-wait", "--json", "--timeout=20", &at]).ok();
    assert_eq!(json(&output), json!({ "node": node, "left": false }));
    cluster.nodes[2].wait_exit(TIMEOUT).assert_success();
}

#[test]
fn completions_and_man_pages_are_generated() {
    for shell in ["bash", "zsh", "fish"] {
        let script = distkv(&["completion", shell]).ok();
        assert!(script.contains("distkv") && script.contains("keys-only"), "{shell}: {script}");
    }
    let main = distkv(&["man"]).ok();
    assert!(main.contains(".TH distkv 1"), "{main}");
    let dir = tempfile::tempdir().unwrap();
    let pages = distkv(&["man", path(&dir.path().join("man1"))]).ok();
    assert!(pages.lines().any(|page| page.ends_with("/man1/distkv-load.1")), "{pages}");
    for page in pages.lines() {
        assert!(fs::read_to_string(page).unwrap().contains(".TH distkv"), "{page}");
    }
}
