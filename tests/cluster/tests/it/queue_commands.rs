//! `distkv queue`, `colocate` and `colocations`, and loading, restoring and keeping jobs.

use std::time::Duration;

use cluster::{Cluster, Output, Running, TestEnv, eventually};
use serde_json::{Value, json};

use crate::support::wait_for_exit;

const TIMEOUT: Duration = Duration::from_secs(60);

fn start(env: &TestEnv) -> Cluster {
    Cluster::of(env, 1, &["--partitions=4"])
}

fn spawn(cluster: &Cluster, arguments: &[&str]) -> Running {
    Running::spawn(&[&["--timeout=30", "--endpoints", &cluster.endpoints()], arguments].concat())
}

fn run(cluster: &Cluster, arguments: &[&str]) -> Output {
    spawn(cluster, arguments).wait()
}

fn queue(cluster: &Cluster, command: &str, arguments: &[&str]) -> Output {
    run(cluster, &[&["queue", command, "mail"], arguments].concat())
}

fn put(cluster: &Cluster, value: &[u8]) -> String {
    spawn(cluster, &["queue", "put", "mail", "-"]).finish(value.to_vec()).ok().trim().to_owned()
}

fn parsed(output: Output) -> Value {
    output.ok().parse().unwrap()
}

fn counts(cluster: &Cluster) -> [u64; 4] {
    let stats = parsed(queue(cluster, "stats", &["--json"]));
    ["ready", "delayed", "claimed", "dead"].map(|name| stats[name].as_u64().unwrap())
}

fn work(cluster: &Cluster, arguments: &[&str], script: &str) -> Running {
    spawn(cluster, &[&["queue", "work", "mail"], arguments, &["--", "sh", "-c", script]].concat())
}

fn wait_for_counts(cluster: &Cluster, expected: [u64; 4]) {
    eventually(TIMEOUT, "the jobs to settle", || match counts(cluster) {
        found if found == expected => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

#[test]
fn rules_are_declared_and_listed() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let colocate = |prefix| run(&cluster, &["colocate", prefix, "--segments=1"]);
    for _ in 0..2 {
        assert_eq!(colocate("user/").ok(), "declared\n");
    }
    let rule = parsed(run(&cluster, &["colocate", "a\tb", "--segments=0", "--json"]));
    assert_eq!(rule, json!({ "prefix": "a\tb", "segments": 0 }));
    run(&cluster, &["put", "full/1", ""]).ok();
    for (prefix, cause) in
        [("full/", "has keys"), ("user/a/", "overlaps"), ("_queues/", "reserved")]
    {
        colocate(prefix).assert_refused("InvalidArgument", &[cause]);
    }
    run(&cluster, &["colocate", "other/"]).assert_usage_error("--segments");
    assert_eq!(run(&cluster, &["colocations"]).ok(), "user/\t1\na\\tb\t0\n");
    assert_eq!(parsed(run(&cluster, &["colocations", "--json"]))[1], rule);
}

#[test]
fn the_exit_status_acknowledges_or_retries_the_job() {
    let env = TestEnv::new();
    let cluster = start(&env);
    // Larger than a pipe's buffer.
    let id = put(&cluster, &vec![0xff; 200_000]);
    assert_eq!(queue(&cluster, "run", &["--", "sh", "-c", "exit 42"]).code, Some(42));
    let script = "echo $DISTKV_JOB_ID $DISTKV_JOB_ATTEMPTS $(wc -c)";
    assert_eq!(
        queue(&cluster, "run", &["--", "sh", "-c", script]).ok(),
        format!("{id} 2 200000\n")
    );
    assert_eq!(counts(&cluster), [0; 4]);
    put(&cluster, b"");
    assert_eq!(queue(&cluster, "run", &["--retry-delay=1h", "--", "false"]).code, Some(1));
    assert!(queue(&cluster, "stats", &[]).ok().contains("delayed     1\n"));
    for flag in ["--try", "--wait=50ms"] {
        queue(&cluster, "run", &[flag, "--", "echo"]).assert_refused("NotFound", &["mail"]);
    }
    queue(&cluster, "put", &["x", "--delay=-1"]).assert_usage_error("out of range");
    run(&cluster, &["queue", "put", "a/b", "x"]).assert_refused("InvalidArgument", &["name"]);
}

#[test]
fn a_failed_job_backs_off_by_default() {
    let env = TestEnv::new();
    let cluster = start(&env);
    put(&cluster, b"");
    for _ in 0..6 {
        assert_eq!(queue(&cluster, "run", &["--retry-delay=0", "--", "false"]).code, Some(1));
    }
    // The seventh failure delays it for more than 30 s.
    assert_eq!(queue(&cluster, "run", &["--", "false"]).code, Some(1));
    assert_eq!(counts(&cluster), [0, 1, 0, 0]);
}

#[test]
fn a_dead_job_is_listed_requeued_and_deleted() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let id = put(&cluster, b"a\n\xff");
    for (program, status) in [("./typo", 127), ("no-such-program", 127), ("/dev/null", 126)] {
        assert_eq!(queue(&cluster, "run", &["--max-attempts=1", "--", program]).code, Some(status));
    }
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
    let failed = queue(&cluster, "run", &["--max-attempts=1", "--", "false"]);
    assert!(failed.code == Some(1) && failed.stderr.contains("dead-letter"), "{failed:?}");
    assert_eq!(queue(&cluster, "dead", &[]).ok(), format!("{id}\t1\ta\\n\\xff\n"));
    let dead = parsed(queue(&cluster, "dead", &["--json"]));
    let error = "the command exited with status 1";
    let time = dead["died_at_ms"].as_u64().filter(|time| *time > 0).unwrap();
    assert_eq!(
        dead,
        json!({ "id": id, "attempts": 1, "value_base64": "YQr/", "error": error, "died_at_ms": time })
    );
    assert!(queue(&cluster, "dead", &["--errors"]).ok().ends_with(&format!(" UTC\t{error}\n")));
    assert_eq!(queue(&cluster, "requeue", &[&id]).ok(), "requeued\n");
    assert_eq!(queue(&cluster, "requeue", &[&id]).code, Some(1));
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
    assert_eq!(queue(&cluster, "delete", &[&id]).ok(), "deleted\n");
    assert_eq!(parsed(queue(&cluster, "delete", &[&id, "--json"])), json!({ "existed": false }));
}

#[test]
fn a_signal_or_a_lost_claim_ends_the_command() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let id = put(&cluster, b"started\n");
    let consume = |ttl| {
        let script = "cat; exec sleep 120";
        let mut consumer = spawn(
            &cluster,
            &["queue", "run", "mail", ttl, "--max-attempts=1", "--", "sh", "-c", script],
        );
        assert_eq!(consumer.lines().next(), "started");
        consumer
    };
    let consumer = consume("--ttl=600");
    consumer.signal("TERM");
    assert_eq!(consumer.wait().code, Some(143));
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
    let consumer = consume("--ttl=5");
    queue(&cluster, "delete", &[&id]).ok();
    let output = consumer.wait();
    assert!(
        output.code == Some(1) && output.stderr.contains("error: Conflict: the claim"),
        "{output:?}"
    );
}

#[test]
fn the_jobs_of_a_dump_return_to_their_queue() {
    let envs = [(); 3].map(|()| TestEnv::new());
    let [source, empty, occupied] = envs.each_ref().map(start);
    for value in ["dead", "first", "second"] {
        put(&source, value.as_bytes());
    }
    queue(&source, "put", &["later", "--delay=1h"]).ok();
    queue(&source, "run", &["--max-attempts=1", "--", "false"]);
    let dump = run(&source, &["dump"]).ok();
    let load =
        |cluster, text: &str| spawn(cluster, &["load", "-", "--batch=1"]).finish(text.into());

    let loaded = load(&empty, &dump);
    assert_eq!((loaded.stdout.as_str(), loaded.stderr.as_str()), ("loaded 9\n", ""));
    assert_eq!(counts(&empty), [2, 1, 0, 1]);
    assert_eq!(queue(&empty, "dead", &["--json"]).ok(), queue(&source, "dead", &["--json"]).ok());
    for value in ["first", "second"] {
        assert_eq!(queue(&empty, "run", &["--try", "--", "cat"]).ok(), value);
    }

    // These are not jobs, so they declare no rule, and then prevent it.
    load(&occupied, &format!("_queues/a/job/1\tx\n_queues/a/b/{:032}\tx\n", 0)).ok();
    let loaded = load(&occupied, &dump);
    assert_eq!(loaded.stderr.matches("as ordinary keys").count(), 1, "{loaded:?}");
    assert_eq!(loaded.ok(), "loaded 9\n");
}

#[test]
fn lines_are_decoded_as_load_does_it() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let put = |flags: &[&str], input: &[u8]| {
        spawn(&cluster, &[&["queue", "put", "mail", "--lines"], flags].concat())
            .finish(input.into())
    };
    let next = || queue(&cluster, "run", &["--", "cat"]).ok();
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for (flag, input) in [
        ("--encoding=utf-8", "\u{feff}é\r\nb".into()),
        ("--encoding=utf-8", utf16("\u{feff}é\r\nb\r\n")),
        ("--encoding=utf-16le", utf16("é\nb")),
        ("--delay=0", "\u{feff}é\nb\n".into()),
        ("--delay=0", utf16("\u{feff}é\r\nb\r\n")),
        ("--delay=0", "é\rb\r".into()),
        ("--encoding=windows-1252", b"\xe9\nb\n".to_vec()),
    ] {
        assert_eq!(put(&[flag], &input).ok().lines().count(), 2);
        assert_eq!([next(), next()], ["é", "b"]);
    }
    put(&[], &utf16("ada\nbo\n")).assert_refused("InvalidArgument", &["--encoding utf-16le"]);
    let wrong = put(&["--encoding=utf-8"], b"a\n\xe9\n");
    assert!(wrong.code == Some(1) && wrong.stderr.contains("line=`2`"), "{wrong:?}");
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
}

#[test]
fn jobs_are_added_by_line_or_once_per_key() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let lines =
        |text: String| spawn(&cluster, &["queue", "put", "mail", "--lines"]).finish(text.into());
    assert_eq!(lines(String::new()).ok(), "");
    assert_eq!(
        lines(format!("a\r\n\n b\\n\n{}last", "x\n".repeat(5001))).ok().lines().count(),
        5004
    );
    for value in ["a", " b\\n"] {
        assert_eq!(queue(&cluster, "run", &["--", "cat"]).ok(), value);
    }
    let cut = lines(format!("fits\n{}\nnever\n", "x".repeat(9 << 20)));
    assert!(cut.code == Some(1) && cut.stderr.contains("jobs_added_before=`1`"), "{cut:?}");
    assert_eq!(counts(&cluster), [5003, 0, 0, 0]);

    let once =
        |key| run(&cluster, &["queue", "put", "a\tb", "x", key, "--window=1h", "--delay=1h"]).ok();
    assert_eq!(once("--key=1"), once("--key=1"));
    assert_ne!(once("--key=1"), once("--key=2"));
    queue(&cluster, "put", &["x", "--window=1h"]).assert_usage_error("--key");
    queue(&cluster, "put", &["--lines", "--key=1"]).assert_usage_error("--key");
    queue(&cluster, "put", &[]).assert_usage_error("VALUE");

    let listed = parsed(run(&cluster, &["queue", "list", "--json"]));
    assert_eq!((&listed[0]["name"], &listed[1]["ready"]), (&json!("a\tb"), &json!(5003)));
    assert!(run(&cluster, &["queue", "list"]).ok().contains("\na\\tb   0      2 "));
}

#[test]
fn the_worker_retries_and_reports_failures() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let id = put(&cluster, b"42");
    run(&cluster, &["queue", "put", "bills", "0"]).ok();
    assert_eq!(queue(&cluster, "work", &["--", "./typo"]).code, Some(127));
    let broken = env.path().join("broken").display().to_string();
    let create = "echo '#!/absent' >$0; chmod +x $0";
    assert!(
        std::process::Command::new("sh").args(["-c", create, &broken]).status().unwrap().success()
    );
    assert_eq!(queue(&cluster, "work", &["--max-attempts=1", "--", &broken]).code, Some(127));
    queue(&cluster, "work", &["--concurrency=0", "--", "true"])
        .assert_refused("InvalidArgument", &["concurrency"]);
    let script = "echo $DISTKV_JOB_QUEUE $DISTKV_JOB_ATTEMPTS; exit $(cat)";
    let mut worker = work(&cluster, &["bills", "--max-attempts=2", "--backoff=10ms"], script);
    let lines = worker.lines();
    let mut runs = [(); 3].map(|()| lines.next());
    runs.sort();
    assert_eq!(runs, ["bills 1", "mail 1", "mail 2"]);
    wait_for_counts(&cluster, [0, 0, 0, 1]);
    worker.signal("INT");
    let output = worker.wait();
    assert_eq!(
        (output.code, output.stderr.matches("failed: the command").count()),
        (Some(0), 2),
        "{output:?}"
    );
    assert!(
        [&id, "status 42", "dead-letter"].iter().all(|part| output.stderr.contains(part)),
        "{output:?}"
    );
    assert!(!run(&cluster, &["queue", "list"]).ok().contains("bills"));

    queue(&cluster, "requeue", &[]).assert_usage_error("ID");
    queue(&cluster, "requeue", &[&id, "--all"]).assert_usage_error("--all");
    assert_eq!(queue(&cluster, "requeue", &["--all"]).ok(), "1\n");
    assert_eq!(parsed(queue(&cluster, "requeue", &["--all", "--json"])), json!({ "requeued": 0 }));
}

#[test]
fn a_stopping_worker_waits_for_commands_and_uses_no_attempts() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let gate = env.path().join("gate");
    for last in ["true", "kill $$", "sleep 120"] {
        put(&cluster, last.as_bytes());
    }
    let script = format!(
        "echo started; until [ -e '{}' ]; do sleep 0.02; done; eval $(cat)",
        gate.display()
    );
    let mut worker =
        work(&cluster, &["--concurrency=3", "--max-attempts=1", "--stop-timeout=1h"], &script);
    let lines = worker.lines();
    assert_eq!([(); 3].map(|()| lines.next()), ["started"; 3]);
    worker.signal("TERM");
    put(&cluster, b"true");
    std::fs::write(gate, "").unwrap();
    wait_for_counts(&cluster, [2, 0, 1, 0]);
    worker.signal("INT");
    assert_eq!(worker.wait().code, Some(0));
    assert_eq!(counts(&cluster), [3, 0, 0, 0]);
}

#[test]
fn the_worker_leaves_no_command_running() {
    let env = TestEnv::new();
    let cluster = start(&env);
    put(&cluster, b"");
    let started = |flag, script| {
        let mut worker = work(&cluster, &["--max-attempts=1", flag], script);
        let pid = worker.lines().next();
        (worker, pid)
    };
    // This descendant has another process group, and ignores SIGTERM.
    let script = r#"timeout 120 sh -c 'trap "" TERM; echo $$; exec sleep 120' & wait"#;
    let (worker, pid) = started("--stop-timeout=50ms", script);
    worker.signal("TERM");
    wait_for_exit(&pid);
    assert_eq!((worker.wait().code, counts(&cluster)), (Some(0), [1, 0, 0, 0]));

    for (flag, script, error) in [
        ("--time-limit=2", "sleep 120 & echo $!; wait", "time limit"),
        ("--time-limit=1h", "sleep 120 & echo $!; exit 3", "status 3"),
    ] {
        let (worker, pid) = started(flag, script);
        wait_for_exit(&pid);
        wait_for_counts(&cluster, [0, 0, 0, 1]);
        worker.signal("TERM");
        assert_eq!(worker.wait().code, Some(0));
        assert!(queue(&cluster, "dead", &["--errors"]).ok().contains(error));
        queue(&cluster, "requeue", &["--all"]).ok();
    }

    let (worker, pid) = started("--ttl=3", "sleep 120 & echo $!; wait");
    run(&cluster, &["delete-prefix", "_queues/mail/"]).ok();
    wait_for_exit(&pid);
    worker.signal("TERM");
    assert_eq!(worker.wait().code, Some(0));

    put(&cluster, b"");
    let (worker, pid) = started("--ttl=30", "echo $$; exec sleep 120");
    worker.kill();
    wait_for_exit(&pid);
}

#[test]
fn queues_are_kept_unless_named_and_restored_one_at_a_time() {
    let env = TestEnv::new();
    let cluster = start(&env);
    let values = ["first", "second", "third"];
    spawn(&cluster, &["queue", "put", "mail", "--lines"]).finish(values.join("\n").into()).ok();
    run(&cluster, &["queue", "put", "mail2", "other"]).ok();
    run(&cluster, &["put", "_plain", ""]).ok();
    assert_eq!(run(&cluster, &["delete-prefix", "_"]).ok(), "1\n");
    assert_eq!(run(&cluster, &["delete-prefix", "_queues/", "--keep-jobs"]).ok(), "0\n");
    let file = env.path().join("backup").display().to_string();
    run(&cluster, &["backup", &file]).ok();
    assert_eq!(run(&cluster, &["delete-prefix", "_queues/"]).ok(), "8\n");

    let restore =
        |prefix| run(&cluster, &["restore", &file, "--json", "--allow-all", "--prefix", prefix]);
    for prefix in ["", "_queues/", "_queues/mail"] {
        let output = restore(prefix);
        assert!(
            output.stderr.contains("_queues/NAME/") && !output.stderr.contains("RUN AGAIN"),
            "{output:?}"
        );
        assert_eq!(parsed(output)["skipped"], 8);
    }
    for count in ["restored", "kept"] {
        let output = restore("_queues/mail/");
        assert_eq!(output.stderr, "");
        assert_eq!(parsed(output)[count], 6);
    }
    for value in values {
        assert_eq!(queue(&cluster, "run", &["--try", "--", "cat"]).ok(), value);
    }
    assert_eq!(parsed(run(&cluster, &["queue", "list", "--json"])), json!([]));
}
