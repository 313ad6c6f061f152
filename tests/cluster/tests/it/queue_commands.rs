//! `distkv queue`, `colocate` and `colocations`, and loading a dump with jobs.

use cluster::{Cluster, Ran, Running, Stage};
use serde_json::{Value, json};

fn start(stage: &Stage) -> Cluster {
    Cluster::of(stage, 1, &["--partitions=4"])
}

fn begin(cluster: &Cluster, arguments: &[&str]) -> Running {
    Running::begin(&[&["--timeout=30", "--endpoints", &cluster.endpoints()], arguments].concat())
}

fn run(cluster: &Cluster, arguments: &[&str]) -> Ran {
    begin(cluster, arguments).finish(Vec::new())
}

fn queue(cluster: &Cluster, verb: &str, arguments: &[&str]) -> Ran {
    run(cluster, &[&["queue", verb, "mail"], arguments].concat())
}

fn put(cluster: &Cluster, value: &[u8]) -> String {
    begin(cluster, &["queue", "put", "mail", "-"]).finish(value.to_vec()).ok().trim().to_owned()
}

fn parsed(ran: Ran) -> Value {
    ran.ok().parse().unwrap()
}

fn counts(cluster: &Cluster) -> [u64; 4] {
    let stats = parsed(queue(cluster, "stats", &["--json"]));
    ["ready", "delayed", "claimed", "dead"].map(|name| stats[name].as_u64().unwrap())
}

#[test]
fn rules_are_declared_and_listed() {
    let stage = Stage::new();
    let cluster = start(&stage);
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
    let stage = Stage::new();
    let cluster = start(&stage);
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
fn a_dead_job_is_listed_requeued_and_deleted() {
    let stage = Stage::new();
    let cluster = start(&stage);
    let id = put(&cluster, b"a\n\xff");
    for (program, status) in [("./typo", 127), ("no-such-program", 127), ("/dev/null", 126)] {
        assert_eq!(queue(&cluster, "run", &["--max-attempts=1", "--", program]).code, Some(status));
    }
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
    let failed = queue(&cluster, "run", &["--max-attempts=1", "--", "false"]);
    assert!(failed.code == Some(1) && failed.stderr.contains("dead-letter"), "{failed:?}");
    assert_eq!(queue(&cluster, "dead", &[]).ok(), format!("{id}\t1\ta\\n\\xff\n"));
    let object = json!({ "id": id, "attempts": 1, "value_base64": "YQr/" });
    assert_eq!(parsed(queue(&cluster, "dead", &["--json"])), object);
    assert_eq!(queue(&cluster, "requeue", &[&id]).ok(), "requeued\n");
    assert_eq!(queue(&cluster, "requeue", &[&id]).code, Some(1));
    assert_eq!(counts(&cluster), [1, 0, 0, 0]);
    assert_eq!(queue(&cluster, "delete", &[&id]).ok(), "deleted\n");
    assert_eq!(parsed(queue(&cluster, "delete", &[&id, "--json"])), json!({ "existed": false }));
}

#[test]
fn a_signal_or_a_lost_claim_ends_the_command() {
    let stage = Stage::new();
    let cluster = start(&stage);
    let id = put(&cluster, b"started\n");
    let consume = |ttl| {
        let mut consumer = begin(
            &cluster,
            &["queue", "run", "mail", ttl, "--", "sh", "-c", "cat; exec sleep 120"],
        );
        assert_eq!(consumer.lines().next(), "started");
        consumer
    };
    let consumer = consume("--ttl=600");
    consumer.signal("TERM");
    assert_eq!(consumer.finish(Vec::new()).code, Some(143));
    let consumer = consume("--ttl=5");
    queue(&cluster, "delete", &[&id]).ok();
    let ran = consumer.finish(Vec::new());
    assert!(ran.code == Some(1) && ran.stderr.contains("error: Conflict: the claim"), "{ran:?}");
}

#[test]
fn the_jobs_of_a_dump_return_to_their_queue() {
    let stages = [(); 3].map(|()| Stage::new());
    let [source, empty, occupied] = stages.each_ref().map(start);
    for value in ["dead", "first", "second"] {
        put(&source, value.as_bytes());
    }
    queue(&source, "put", &["later", "--delay=1h"]).ok();
    queue(&source, "run", &["--max-attempts=1", "--", "false"]);
    let dump = run(&source, &["dump"]).ok();
    let load =
        |cluster, text: &str| begin(cluster, &["load", "-", "--batch=1"]).finish(text.into());

    let loaded = load(&empty, &dump);
    assert_eq!((loaded.stdout.as_str(), loaded.stderr.as_str()), ("loaded 8\n", ""));
    assert_eq!(counts(&empty), [2, 1, 0, 1]);
    for value in ["first", "second"] {
        assert_eq!(queue(&empty, "run", &["--try", "--", "cat"]).ok(), value);
    }

    // These are not jobs, so they declare no rule, and then prevent it.
    load(&occupied, &format!("_queues/a/job/1\tx\n_queues/a/b/{:032}\tx\n", 0)).ok();
    let loaded = load(&occupied, &dump);
    assert_eq!(loaded.stderr.matches("as ordinary keys").count(), 1, "{loaded:?}");
    assert_eq!(loaded.ok(), "loaded 8\n");
}
