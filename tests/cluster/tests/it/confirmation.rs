//! Destructive commands ask a person who types them. In a script they proceed if they name their target.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster::{Cluster, Output, TestEnv, binary, eventually};
use kvcore::api::{CallOptions, LockOptions};

const QUESTION: &str = "Continue? [y/N] ";

/// Runs shell command lines in a test's directory, against one cluster.
pub struct Operator {
    pub cluster: Cluster,
    pub dir: PathBuf,
}

impl Operator {
    pub fn new(env: &TestEnv, name: &str, count: usize, flags: &[&str]) -> Operator {
        let nodes = (0..count).map(|nth| env.node(&format!("{name}-{nth}"))).collect();
        let cluster =
            Cluster::bootstrap(nodes, &[&["--partitions=2", "--in-memory"], flags].concat());
        Operator { cluster, dir: env.path().into() }
    }

    /// Runs a line with a program that takes it as `-c`, and a time limit.
    fn shell(&self, program: &[&str], line: &str) -> Command {
        let mut command = Command::new("timeout");
        command.arg("120").args(program).arg("-c");
        command.arg(format!("distkv() {{ \"$PROGRAM\" --timeout=30 \"$@\"; }}; {line}"));
        command.current_dir(&self.dir).envs([("SHELL", "/bin/sh"), ("NO_COLOR", "1")]);
        command.env("PROGRAM", binary()).env("DISTKV_ENDPOINTS", self.cluster.endpoints());
        command.env_remove("DISTKV_YES").env_remove("DISTKV_LOG");
        command
    }

    /// Runs a line without a terminal.
    pub fn script(&self, line: &str) -> Output {
        let output = self.shell(&["sh"], line).stdin(Stdio::null()).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Output {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// As `terminal`, but with job control, as at a shell prompt. The `exit` keeps the shell from using `exec`.
    fn typed(&self, line: &str, answer: &str) -> (Option<i32>, String) {
        self.terminal(&format!("set -m; {line}; exit $?"), answer)
    }

    /// Runs a line on a pseudo-terminal, and types `answer` at each question. Returns the exit status and all output.
    fn terminal(&self, line: &str, answer: &str) -> (Option<i32>, String) {
        let screen = self.dir.join("screen");
        let mut command = self.shell(&["script", "--quiet", "--return"], line);
        command.arg("/dev/null").stdin(Stdio::piped()).stdout(fs::File::create(&screen).unwrap());
        let mut child = command.spawn().unwrap();
        let mut answered = 0;
        let shown = || String::from_utf8_lossy(&fs::read(&screen).unwrap()).replace("\r\n", "\n");
        eventually(Duration::from_secs(130), line, || {
            if shown().matches(QUESTION).count() > answered {
                answered += 1;
                child.stdin.as_mut().unwrap().write_all(answer.as_bytes()).unwrap();
            }
            child.try_wait().unwrap().ok_or_else(shown)
        });
        (child.wait().unwrap().code(), shown())
    }

    /// Checks that a command asks, with these words, and that `state` prints the same after a no.
    #[track_caller]
    fn declines(&self, line: &str, words: &[&str], state: &str) {
        let before = self.script(state).ok();
        let (code, shown) = self.typed(line, "n\n");
        let (question, rest) = shown.split_once(QUESTION).unwrap_or_else(|| panic!("{shown}"));
        assert!(code == Some(1) && rest.contains("error: Cancelled: "), "{code:?}: {shown}");
        self.assert_names_cluster(question, words);
        assert_eq!(self.script(state).ok(), before, "{line}");
    }

    /// As `declines`; then checks that a yes changes the state.
    #[track_caller]
    fn asks(&self, line: &str, words: &[&str], state: &str) {
        self.declines(line, words, state);
        let before = self.script(state).ok();
        let (code, shown) = self.typed(line, "y\n");
        assert_eq!(code, Some(0), "{shown}");
        assert_ne!(self.script(state).ok(), before, "{line}");
    }

    #[track_caller]
    fn does_not_ask(&self, line: &str, code: i32) {
        let (ended, shown) = self.typed(line, "n\n");
        assert!(ended == Some(code) && !shown.contains(QUESTION), "{ended:?}: {shown}");
    }

    /// Checks that a command succeeds without a terminal, and writes nothing to stderr. Returns its stdout.
    #[track_caller]
    pub fn quietly(&self, line: &str) -> String {
        let output = self.script(line);
        assert_eq!(output.stderr, "", "{line}");
        output.ok()
    }

    #[track_caller]
    fn assert_names_cluster(&self, text: &str, words: &[&str]) {
        let node = &self.cluster.nodes[0];
        let id = node.status().unwrap().cluster;
        for word in [&[id.as_str(), node.address.as_str()], words].concat() {
            assert!(text.contains(word), "expected {word} in: {text}");
        }
    }
}

#[test]
fn a_question_needs_a_typed_command_and_a_yes() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let fill = || operator.quietly("distkv commit --put a/1 x --put a/2 x --put b x");
    let delete = "distkv delete-prefix a/";
    fill();
    // Enter, Ctrl-D and Ctrl-C.
    for answer in ["\n", "\x04", "\x03"] {
        let (code, shown) = operator.typed(delete, answer);
        assert!(code != Some(0) && shown.contains(QUESTION), "{shown}");
        assert_eq!(operator.quietly("distkv count"), "3\n");
    }
    operator.does_not_ask("distkv delete-prefix ''", 1);
    operator.declines("distkv delete-prefix '' --allow-all", &["ALL keys", "3 now"], "distkv scan");
    operator.declines(
        "distkv delete-prefix \"$(printf '\\033[2J')\"",
        &[r"\x1b[2J"],
        "distkv scan",
    );
    operator.asks(delete, &["\"a/\"", "2 now"], "distkv scan");

    for line in [
        "distkv delete-prefix a/ --yes",
        "export DISTKV_YES=true; distkv delete-prefix a/",
        "distkv delete-prefix a/ </dev/null",
        "distkv delete-prefix a/ 2>log",
        "distkv delete-prefix a/ & wait $!",
    ] {
        fill();
        operator.does_not_ask(line, 0);
        assert_eq!(operator.quietly("distkv count"), "1\n", "{line}");
    }
}

#[test]
fn a_script_that_names_its_target_gets_no_question_and_no_warning() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let fill = || operator.quietly("distkv commit --put a/1 x --put a/2 x --put b x");
    fs::write(env.path().join("clean"), "\"$PROGRAM\" --timeout=30 delete-prefix a/\n").unwrap();
    for line in [
        "distkv delete-prefix a/; exit $?",
        // A person starts the script.
        "set -m; sh clean; exit $?",
        // The command leads the session, as under `ssh -t`.
        "exec \"$PROGRAM\" --timeout=30 delete-prefix a/",
        // It leads a process group in the background, or has no controlling terminal.
        "timeout 60 \"$PROGRAM\" --timeout=30 delete-prefix a/; exit $?",
        "setsid --wait \"$PROGRAM\" --timeout=30 delete-prefix a/; exit $?",
    ] {
        fill();
        assert_eq!(operator.terminal(line, "n\n"), (Some(0), "2\n".into()), "{line}");
    }
    fill();
    assert_eq!(operator.quietly("distkv delete-prefix a/"), "2\n");
    assert_eq!(operator.quietly("distkv delete-prefix '' --allow-all"), "1\n");
}

#[test]
fn removing_nodes_and_replicas_is_confirmed() {
    let env = TestEnv::new();
    let mut operator = Operator::new(&env, "node", 3, &[]);
    let third = operator.cluster.nodes[2].address.clone();
    let members = "distkv members | cut -c1-48";
    operator.script("distkv leave $UNSET").assert_usage_error("<NODE>");
    operator.script("distkv leave \"$UNSET\"").assert_usage_error("neither a node id");
    let remove = format!("distkv remove {third} --force");
    operator.declines(&remove, &[&format!("at {third} (state: up"), "are lost"], members);
    operator.declines("distkv tune --replication-factor=1", &["from 3 to 1"], "distkv tune");
    operator.does_not_ask("distkv tune --replication-factor=3", 0);

    let (code, shown) = operator.typed(&format!("distkv leave {third}"), "yes\n");
    assert!(code == Some(0) && shown.contains("left\n"), "{shown}");
    operator.cluster.nodes.pop();
    operator.quietly("distkv tune --replication-factor=1");
}

#[test]
fn a_script_finalizes_and_removes_named_nodes_quietly() {
    let env = TestEnv::new();
    let mut operator = Operator::new(&env, "node", 3, &["--feature-level=18"]);
    let [second, third] = [1, 2].map(|nth| operator.cluster.nodes[nth].address.clone());
    operator.quietly("distkv upgrade finalize");
    operator.cluster.nodes.pop().unwrap().kill();
    operator.quietly(&format!("distkv remove {third} --force && distkv leave {second} --no-wait"));
}

#[test]
fn finalizing_is_confirmed_if_it_changes_the_level() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &["--feature-level=18"]);
    operator.asks("distkv upgrade finalize", &["from 18 permanently"], "distkv upgrade status");
    operator.does_not_ask("distkv upgrade finalize", 0);
}

#[test]
fn restoring_and_loading_report_what_they_overwrite() {
    let env = TestEnv::new();
    let [operator, other] = ["one", "other"].map(|name| Operator::new(&env, name, 1, &[]));
    operator.quietly("distkv commit --put a/1 old --put a/2 old --put b old; distkv backup b");
    operator.quietly("distkv dump d; distkv commit --put a/1 new --delete a/2 --put b new");

    let all = "distkv restore b --prefix '' --allow-all --overwrite";
    let words = ["ALL keys", "OVERWRITES", "absent: 1, existing: 2"];
    operator.declines(all, &words, "distkv scan");
    operator.does_not_ask(&format!("{all} --dry-run"), 0);
    operator.does_not_ask("distkv restore d --prefix a/", 1);
    operator.asks("distkv restore b --prefix a/", &["keeps those that exist"], "distkv scan");
    operator.quietly("distkv restore b --prefix a/; distkv restore b --prefix a/ --overwrite");
    assert_eq!(operator.quietly("distkv scan"), "a/1\told\na/2\told\nb\tnew\n");
    assert!(operator.quietly(all).starts_with("restored"));
    assert_eq!(operator.quietly("distkv get b"), "old\n");

    other.does_not_ask("distkv load d", 0);
    other.quietly("distkv put b new; echo '{\"offset\":4,\"lines\":1}' > d.progress");
    other.asks("distkv load d", &["loads d (", "overwrites"], "distkv scan; ls d*");
    let source = operator.cluster.nodes[0].status().unwrap().cluster;
    other.declines("distkv restore b --prefix a/", &["ANOTHER cluster", &source], "distkv scan");
    let restored = other.script("distkv restore b --prefix a/");
    assert!(restored.stderr.contains("the backup is of another cluster"), "{restored:?}");
    restored.ok();
    operator.declines("distkv restore b --prefix _queues/mail/", &["RUN AGAIN"], "distkv scan");
}

#[test]
fn replacing_a_file_is_confirmed() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    operator.does_not_ask("distkv put a 1 && distkv backup b && distkv dump d", 0);
    operator.quietly("distkv backup b && distkv dump d && distkv put c 2");
    operator.asks("distkv backup b", &["replaces b, the backup of 20"], "cksum b*");
    operator.asks("distkv dump d", &["replaces d (", "an earlier dump"], "cksum d*");
    operator.does_not_ask("distkv backup d", 1);
    operator.script("distkv load b").assert_refused("InvalidArgument", &["distkv restore"]);
    operator.declines("distkv dump b", &["not a dump"], "cksum b*");
    assert_eq!(operator.quietly("distkv dump b"), "dumped 2\n");
    let (code, shown) = operator.typed("distkv dump b --prefix=typo", "y\n");
    assert!(code == Some(0) && shown.contains("with an empty file"), "{shown}");
    assert_eq!(operator.quietly("distkv dump d --prefix=typo"), "dumped 0\n");
}

#[test]
fn replacing_a_salvage_is_confirmed() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let mut operator = Operator { cluster, dir: env.path().into() };
    operator.cluster.nodes[0].stop("TERM");
    let line =
        format!("\"$PROGRAM\" salvage '{}' --out s", operator.cluster.nodes[0].data_dir.display());
    operator.does_not_ask(&line, 0);
    let first = fs::read(env.path().join("s")).unwrap();
    let (code, shown) = operator.typed(&line, "n\n");
    assert!(code == Some(1) && shown.contains("replaces s, the backup of"), "{shown}");
    assert!(fs::read(env.path().join("s")).unwrap() == first);
    operator.quietly(&line);
}

#[test]
fn access_changes_and_a_quota_on_all_keys_are_confirmed() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let create =
        "distkv role add app && distkv role grant app read a/ && distkv user add ann --role app";
    let state = "distkv user list; distkv role list; distkv quota list | cut -c1-30";
    let lines = [
        ("distkv role grant app write '' --allow-all", "write access to ALL keys"),
        ("distkv role revoke app a/", "prefix \"a/\""),
        ("distkv user revoke ann app", "from the user \"ann\""),
        ("distkv role remove app", "role \"app\""),
        ("distkv user remove ann", "its tokens"),
        ("distkv quota size '' 1GiB --allow-all", "ALL keys"),
    ];
    operator.does_not_ask(create, 0);
    for (line, words) in lines {
        operator.asks(line, &[words], state);
    }
    operator.quietly(create);
    for (line, _) in lines {
        operator.quietly(line);
    }
}

#[test]
fn replacing_a_key_and_revoking_a_node_certificate_are_confirmed() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let certs = |arguments: &str| format!("\"$PROGRAM\" certs {arguments}");
    for arguments in ["ca ca", "client root --ca=ca --out=c", "node localhost --ca=ca --out=n"] {
        operator.script(&certs(arguments)).ok();
    }
    let files = || operator.quietly("cksum ca/ca.* c/*");
    for (arguments, words) in [
        ("client shop --ca=ca --out=c --force", "for `root`, with ones for `shop`"),
        ("revoke n --ca=ca", "revokes a node certificate"),
    ] {
        let before = files();
        let (code, shown) = operator.typed(&certs(arguments), "n\n");
        assert!(code == Some(1) && shown.contains(words), "{shown}");
        assert_eq!(files(), before);
        let output = operator.script(&certs(arguments));
        assert!(output.code == Some(0) && !output.stderr.contains("warning"), "{output:?}");
        assert_ne!(files(), before);
    }
}

#[test]
fn ending_locks_and_leases_by_name_is_confirmed() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let holder = operator.cluster.client();
    let ttl = Duration::from_secs(600);
    let _lease = holder.lease(ttl, CallOptions::default()).wait().unwrap();
    let leases = holder.leases(None, 1, CallOptions::default()).wait().unwrap().leases;
    let line = format!("distkv revoke-leases --owner '{}'", leases[0].owner.as_ref().unwrap());
    operator.script("distkv revoke-leases --owner '' -y").assert_refused("NotFound", &[]);
    operator.asks(&line, &["(1 now)"], "distkv leases | wc -l");
    let _second = holder.lease(ttl, CallOptions::default()).wait().unwrap();
    operator.quietly(&line);

    let lock = holder.lock("job".into(), ttl, None, LockOptions::default()).wait().unwrap();
    operator.does_not_ask(&format!("distkv break-lock job {}", lock.token() + 1), 1);
    let token = format!("token {}", lock.token());
    operator.asks("distkv break-lock job", &["\"job\"", &token], "distkv locks | wc -l");
    let _other = holder.lock("other".into(), ttl, None, LockOptions::default()).wait().unwrap();
    operator
        .script("distkv break-lock other $UNSET")
        .assert_refused("InvalidArgument", &["--any-holder"]);
    operator.quietly("distkv break-lock other --any-holder");
}
