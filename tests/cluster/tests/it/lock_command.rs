//! `distkv lock` and `--fence`: exclusion, exit statuses, signals and the loss of a lock.

use cluster::{Cluster, Lines, Output, Running, TestEnv, binary};

use crate::support::wait_for_exit;

/// Prints the fence and the process id, then waits until stdin closes.
const HOLD: &str = "echo $DISTKV_LOCK_FENCE; echo $$; exec cat";

fn spawn(cluster: &Cluster, flags: &[&str], command: &[&str]) -> Running {
    let lock = ["lock", "job:1", "--timeout=30", "--endpoints", &cluster.endpoints()];
    Running::spawn(&[&lock, flags, &["--"], command].concat())
}

fn lock(cluster: &Cluster, flags: &[&str], command: &[&str]) -> Output {
    spawn(cluster, flags, command).wait()
}

fn script(cluster: &Cluster, ttl: &str, script: &str) -> (Running, Lines) {
    let mut running = spawn(cluster, &["--ttl", ttl], &["sh", "-c", script]);
    let lines = running.lines();
    (running, lines)
}

#[test]
fn the_command_decides_the_exit_status_and_the_lock_is_always_released() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    // Each call succeeds only if the one before has released the lock.
    let lock = |command: &[&str]| lock(&cluster, &["--try", "--ttl=600"], command);
    assert_eq!(lock(&["echo", "$HOME; *", "--try"]).ok(), "$HOME; * --try\n");
    assert_eq!(lock(&["sh", "-c", "exit 42"]).code, Some(42));
    assert_eq!(lock(&["sh", "-c", "kill -KILL $$"]).code, Some(137));
    let missing = lock(&[env.path().join("missing").to_str().unwrap()]);
    assert!(missing.code == Some(127) && missing.stderr.contains("missing"), "{missing:?}");
    assert_eq!(lock(&[env.path().to_str().unwrap()]).code, Some(126));
    let token = || -> u64 { lock(&["printenv", "DISTKV_LOCK_TOKEN"]).ok().trim().parse().unwrap() };
    let first = token();
    let second = token();
    assert!(first < second, "{first} then {second}");

    lock(&[]).assert_usage_error("required");
    for ttl in ["0", "-1", "NaN"] {
        self::lock(&cluster, &["--ttl", ttl], &["true"]).assert_usage_error("ttl is out of range");
    }
    self::lock(&cluster, &["--ttl=0.01"], &["true"]).assert_refused("InvalidArgument", &["ttl"]);
}

#[test]
fn a_held_lock_excludes_others_and_fences_writes() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    let (holder, lines) = script(&cluster, "600", HOLD);
    let fence = lines.next();
    let endpoints = cluster.endpoints();
    let read =
        [binary().to_str().unwrap(), "get", "key", "--timeout=30", "--endpoints", &endpoints];
    let waiter = spawn(&cluster, &["--ttl=600"], &read);
    lock(&cluster, &["--try"], &["echo"]).assert_refused("Conflict", &["held", "job:1"]);
    lock(&cluster, &["--wait=2"], &["echo"]).assert_refused("Conflict", &["timed out"]);

    cluster.cli(&["put", "key", "1", "--fence", &fence]).ok();
    assert_eq!(cluster.cli(&["delete", "key", "--fence", &fence]).ok(), "deleted\n");
    cluster.cli(&["put", "key", "last", "--fence", &fence, "--ttl=600"]).ok();
    holder.wait().ok();
    assert_eq!(waiter.wait().ok(), "last\n");

    cluster.cli(&["put", "key", "late", "--fence", &fence]).assert_refused("Conflict", &["lock"]);
    cluster.cli(&["delete", "key", "--fence", &fence]).assert_refused("Conflict", &["lock"]);
    cluster.cli(&["delete", "key", "--fence=job:0"]).assert_usage_error("positive integer");
    assert_eq!(cluster.cli(&["get", "key"]).ok(), "last\n");
}

#[test]
fn signals_are_forwarded_to_the_command() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    for (signal, status) in [("INT", 11), ("TERM", 12)] {
        let traps =
            "trap 'exit 11' INT; trap 'exit 12' TERM; echo ready; while sleep 0.1; do :; done";
        let (holder, lines) = script(&cluster, "600", traps);
        assert_eq!(lines.next(), "ready");
        holder.signal(signal);
        assert_eq!(holder.wait().code, Some(status));
        lock(&cluster, &["--try"], &["true"]).ok();
    }
}

#[test]
fn after_a_signal_the_lock_is_held_until_the_descendants_have_ended() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &[]);
    // The grandchild ignores SIGTERM, so it outlives the shell by 2 seconds.
    let (holder, lines) =
        script(&cluster, "600", "sh -c 'trap \"\" TERM; echo $$; exec sleep 120' & wait");
    let grandchild = lines.next();
    let successor = spawn(&cluster, &[], &["sh", "-c", &format!("! kill -0 {grandchild}")]);
    holder.signal("TERM");
    assert_eq!(holder.wait().code, Some(143));
    assert_eq!(successor.wait().code, Some(0));
}

#[test]
fn the_command_does_not_outlive_a_killed_holder() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let (holder, lines) = script(&cluster, "5", "trap '' TERM; echo $$; exec sleep 120");
    let child = lines.next();
    holder.kill();
    wait_for_exit(&child);
    lock(&cluster, &[], &["true"]).ok();
}

#[test]
fn a_holder_that_was_stopped_past_its_ttl_cannot_write_and_ends_its_processes() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    // The grandchild ignores SIGTERM, and becomes an orphan when the child exits.
    let process_tree = "trap '' TERM; sleep 120 & trap 'echo terminated; exit' TERM; echo $DISTKV_LOCK_FENCE; echo $!; wait";
    let (holder, lines) = script(&cluster, "5", process_tree);
    let fence = lines.next();
    let grandchild = lines.next();
    holder.signal("STOP");
    lock(&cluster, &[], &["true"]).ok();
    holder.signal("CONT");
    cluster.cli(&["put", "key", "late", "--fence", &fence]).assert_refused("Conflict", &["lock"]);
    assert_eq!(lines.next(), "terminated");
    holder.wait().assert_refused("Conflict", &["may have been lost"]);
    wait_for_exit(&grandchild);
}

#[test]
fn the_command_is_terminated_when_the_cluster_is_unreachable() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let at = cluster.endpoints_flag();
    let script = "echo $$; exec sleep 120";
    let mut holder = Running::spawn(&["lock", "job", "--ttl=5", &at, "--", "sh", "-c", script]);
    let child = holder.lines().next();
    cluster.nodes[0].kill();
    wait_for_exit(&child);
    let output = holder.wait();
    assert!(output.code == Some(1) && output.stderr.contains("may have been lost"), "{output:?}");
}

#[test]
fn the_holder_is_named_and_a_bulk_delete_keeps_its_lock_unless_it_names_it() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let mut holder = spawn(&cluster, &["--ttl=600", "--label=nightly"], &["sh", "-c", HOLD]);
    let lines = holder.lines();
    lines.next();
    assert_eq!(cluster.cli(&["delete-prefix", "", "--allow-all"]).ok(), "0\n");
    assert_eq!(cluster.cli(&["delete-prefix", "_locks/", "--keep-locks"]).ok(), "0\n");
    lock(&cluster, &["--try"], &["true"]).assert_refused("Conflict", &["pid=", "label=`nightly`"]);
    assert_eq!(cluster.cli(&["delete-prefix", "_locks/"]).ok(), "1\n");
    assert_eq!(holder.wait().code, Some(1));
}
