//! `load`, `scan` and `dump` round-trip data, and an interrupted load or dump can be resumed.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Running, Stage, distkv, distkv_with, eventually};
use serde_json::{Value, json};

const PATIENCE: Duration = Duration::from_secs(30);

/// Lines of the file that is loaded.
const LINES: usize = 4000;

/// In the order of the keys; with a value that has all there is to escape.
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
fn a_load_that_was_broken_off_goes_on_where_it_was() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    let (file, progress) = (stage.path().join("lines"), stage.path().join("lines.progress"));
    let text = lines();
    fs::write(&file, &text).unwrap();
    let load = ["load", path(&file), "--format=tsv", "--timeout=20", &at];

    // Line by line, so that it is far from done when it is killed.
    let loading = Running::begin(&[&load[..], &["--batch=1"]].concat());
    let place = eventually(PATIENCE, "something to be acknowledged", || {
        fs::read_to_string(&progress).map(|text| json(&text))
    });
    loading.kill();
    // It may have been written once more before that.
    let noted = fs::read_to_string(&progress).map(|text| json(&text)).unwrap();
    assert!(noted["lines"].as_u64() >= place["lines"].as_u64(), "{place} {noted}");
    let (offset, before) = (noted["offset"].as_u64().unwrap(), noted["lines"].as_u64().unwrap());
    let (acknowledged, rest) = text.split_at(usize::try_from(offset).unwrap());
    assert_eq!(acknowledged.lines().count() as u64, before);
    assert!(acknowledged.ends_with('\n') && !rest.is_empty(), "{noted}");
    let limit = format!("--limit={before}");
    assert_eq!(distkv(&["scan", &limit, "--timeout=20", &at]).ok(), acknowledged);

    // What is changed meanwhile stays: its line is not loaded again.
    distkv(&["put", "key-00000", "changed", "--timeout=20", &at]).ok();
    let ran = distkv(&[&load[..], &["--resume"]].concat()).ok();
    assert_eq!(ran, format!("loaded {}, after {before} before\n", LINES as u64 - before));
    assert!(!progress.exists(), "there is nothing left to resume");
    assert_eq!(distkv(&["get", "key-00000", &at]).ok(), "changed\n");
    let first = text.split_inclusive('\n').next().unwrap().as_bytes().to_vec();
    let ran = distkv_with(&["load", "-", "--format=tsv", "--json", &at], first).ok();
    assert_eq!(json(&ran), json!({ "loaded": 1, "before": 0 }));

    // All of it is there, as it was, in both formats.
    let dumped = stage.path().join("dumped");
    let dump = ["dump", path(&dumped), "--timeout=20", &at];
    let ran = distkv(&[&dump[..], &["--format=tsv"]].concat()).ok();
    assert_eq!(ran, format!("dumped {LINES}\n"));
    assert!(fs::read_to_string(&dumped).unwrap() == text, "the dump is not what was loaded");
    distkv(&dump).ok();
    assert!(!stage.path().join("dumped.part").exists());

    let copy = Cluster::of(&stage, 1, &["--partitions=4", "--in-memory"]);
    let there = format!("--endpoints={}", copy.endpoints());
    let ran = distkv(&["load", path(&dumped), "--timeout=20", &there]).ok();
    assert_eq!(ran, format!("loaded {LINES}\n"));
    let ran = distkv(&["dump", "--format=tsv", "--timeout=20", &there]).ok();
    assert!(ran == text, "the copy is not what was loaded");
    let ran = distkv(&["dump", "--prefix=key-0001", "--format=tsv", &there]).ok();
    assert_eq!(ran.lines().collect::<Vec<_>>(), text.lines().skip(10).take(10).collect::<Vec<_>>());

    // Whoever has seen enough closes the pipe.
    let mut scan = Running::begin(&["scan", "--timeout=20", &at]);
    let mut line = String::new();
    BufReader::new(scan.stdout()).read_line(&mut line).unwrap();
    assert_eq!(Some(line.as_str()), text.split_inclusive('\n').next());
    let ran = scan.finish(Vec::new());
    assert_eq!((ran.code, ran.stderr.as_str()), (Some(0), ""), "{ran:?}");
}

#[test]
fn a_bad_line_ends_a_load_that_goes_on_when_it_is_mended() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8", "--in-memory"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    let (file, progress) = (stage.path().join("lines"), stage.path().join("lines.progress"));
    let text = "a\t1\nb\t2\nc 3\nd\t4\n";
    fs::write(&file, text).unwrap();
    let load = ["load", path(&file), "--format=tsv", &at];
    distkv(&load).assert_refused("InvalidArgument", &["no tab", "line=`3`", path(&file)]);
    assert_eq!(distkv(&["scan", &at]).ok(), "a\t1\nb\t2\n", "what was before it is loaded");
    let saved = json(&fs::read_to_string(&progress).unwrap());
    assert_eq!((&saved["offset"], &saved["lines"]), (&json!(8), &json!(2)));

    fs::write(&file, text.replace("c 3", "c\t3")).unwrap();
    let ran = distkv(&[&load[..], &["--resume"]].concat()).ok();
    assert_eq!(ran, "loaded 2, after 2 before\n");
    assert_eq!(distkv(&["scan", &at]).ok(), "a\t1\nb\t2\nc\t3\nd\t4\n");

    // Batches are under way together; a key that comes again comes later all the same.
    let often: String = (0..500).map(|n| format!("again\t{n}\n")).collect();
    distkv_with(&["load", "-", "--format=tsv", "--batch=2", &at], often.into_bytes()).ok();
    assert_eq!(distkv(&["get", "again", &at]).ok(), "499\n");

    let absent = stage.path().join("absent");
    distkv(&["load", path(&absent), &at]).assert_refused("InvalidArgument", &[path(&absent)]);
    distkv(&["dump", path(stage.path()), &at])
        .assert_refused("InvalidArgument", &[path(stage.path())]);
}

#[test]
fn a_dump_that_was_broken_off_goes_on_where_it_was() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8", "--in-memory"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    let (file, part) = (stage.path().join("dumped"), stage.path().join("dumped.part"));
    let text = lines();
    distkv_with(&["load", "-", "--format=tsv", "--timeout=20", &at], text.clone().into()).ok();
    let dump = ["dump", path(&file), "--format=tsv", "--timeout=20", &at];
    let resume = [&dump[..], &["--resume"]].concat();

    // A process that is killed leaves what it has written so far, in the middle of a line.
    let (before, after) = text.split_at(text.len() / 2);
    let (whole, piece) = before.split_at(before.rfind('\n').unwrap() + 1);
    assert!(!piece.is_empty());
    fs::write(&part, before).unwrap();
    // What was dumped is not read again, and all that comes behind it is.
    distkv(&["put", "key-00000", "changed", "--timeout=20", &at]).ok();
    distkv(&["put", "key-99999", "new", "--timeout=20", &at]).ok();
    let ran = distkv(&[&resume[..], &["--json", "--consistency=lease"]].concat()).ok();
    let lines = whole.lines().count();
    assert_eq!(json(&ran), json!({ "dumped": LINES + 1 - lines, "before": lines }));
    let dumped = fs::read_to_string(&file).unwrap();
    assert!(dumped == format!("{text}key-99999\tnew\n"), "{after:.100} is not what follows");
    assert!(!part.exists(), "there is nothing left to resume");

    // At the end of what has the prefix, too; and what is no beginning of it is not taken for one.
    fs::write(&part, before).unwrap();
    distkv(&[&resume[..], &["--prefix=other"]].concat())
        .assert_refused("InvalidArgument", &["another prefix", path(&part)]);
    distkv(&["dump", path(&file), "--resume", &at])
        .assert_refused("InvalidArgument", &["last line is invalid", path(&part)]);
    assert_eq!(fs::read_to_string(&part).unwrap(), before, "it is as it was");
    let ran = distkv(&[&resume[..], &["--prefix=key-0"]].concat()).ok();
    assert_eq!(ran, format!("dumped {}, after {lines} before\n", LINES - lines));
    assert!(fs::read_to_string(&file).unwrap() == text, "the dump is not of the prefix");

    // One that fails leaves it as well; one that is not to resume it begins at the beginning.
    fs::write(&part, before).unwrap();
    let nobody = "--endpoints=127.0.0.1:1";
    distkv(&["dump", path(&file), "--format=tsv", "--resume", "--timeout=1", nobody])
        .assert_refused("Unavailable", &[]);
    assert_eq!(fs::read_to_string(&part).unwrap(), whole);
    assert_eq!(distkv(&dump).ok(), format!("dumped {}\n", LINES + 1));
    assert!(!part.exists());
}

#[test]
fn what_is_there_is_told_as_it_is_wanted() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8", "--in-memory"]);
    let at = format!("--endpoints={}", cluster.endpoints());
    let run = |line: &[&str]| distkv(&[line, &[at.as_str()]].concat());

    assert_eq!(run(&["scan"]).ok(), "", "nothing there is no error");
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
    let told =
        json!({ "key": "a\tkey", "value": "1", "revision": revision, "consistency": consistency });
    assert_eq!(got, told);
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
        let told = run(&[if paused { "pause" } else { "resume" }, "--json"]).ok();
        assert_eq!(json(&told), json!({ "paused": paused }));
    }
    let node = cluster.seats[0].ready().node.as_str();
    let told = run(&["transfer", "0", node, "--json"]).ok();
    assert_eq!(json(&told), json!({ "partition": 0, "node": node }));
}

#[test]
fn nodes_go_as_programs_like_to_hear_it() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=4", "--in-memory"]);
    let at = format!("--endpoints={}", cluster.seats[0].address);
    let node = cluster.seats[1].ready().node.clone();
    let told = distkv(&["leave", &node, "--json", "--timeout=20", &at]).ok();
    assert_eq!(json(&told), json!({ "node": node, "left": true }));
    assert_eq!(cluster.seats[1].wait_exit(PATIENCE).status.code(), Some(0));

    let node = cluster.seats[2].ready().node.clone();
    let told = distkv(&["leave", &node, "--no-wait", "--json", "--timeout=20", &at]).ok();
    assert_eq!(json(&told), json!({ "node": node, "left": false }));
    assert_eq!(cluster.seats[2].wait_exit(PATIENCE).status.code(), Some(0));
}

#[test]
fn the_program_tells_of_itself() {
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
