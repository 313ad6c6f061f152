//! Control characters are escaped on a terminal, and only there.

use std::process::{Command, Stdio};

use cluster::{Cluster, TestEnv, binary, distkv};

const CONTROLS: &str = "\x1b[2J\x7f\u{9b}\u{202e}";
const ESCAPED: &str = r"\x1b[2J\x7f\xc2\x9b\xe2\x80\xae";
const ESCAPED_IN_JSON: &str = r"\u001b[2J\u007f\u009b\u202e";

/// Runs a shell command line on a pseudo-terminal, with the controls in `$C`. Returns stdout and stderr together.
fn on_terminal(cluster: &Cluster, arguments: &str) -> String {
    let output = Command::new("script")
        .args(["--quiet", "--command", &format!("\"$PROGRAM\" {arguments}"), "/dev/null"])
        .envs([("SHELL", "/bin/sh"), ("C", CONTROLS), ("NO_COLOR", "1")])
        .env("PROGRAM", binary())
        .env("DISTKV_ENDPOINTS", cluster.endpoints())
        .stdin(Stdio::null())
        .output()
        .expect("`script` from util-linux is installed");
    String::from_utf8(output.stdout).unwrap().replace("\r\n", "\n")
}

#[test]
fn stored_text_cannot_send_commands_to_a_terminal() {
    let env = TestEnv::new();
    let zone = format!("--zone=z{CONTROLS}");
    let cluster = Cluster::of(&env, 1, &["--partitions=2", "--in-memory", &zone]);
    let at = cluster.endpoints_flag();
    distkv(&["put", CONTROLS, CONTROLS, "--timeout=30s", &at]).ok();

    assert_eq!(on_terminal(&cluster, "get \"$C\""), format!("{ESCAPED}\n"));
    assert_eq!(on_terminal(&cluster, "get \"$C\" --raw"), CONTROLS);
    assert_eq!(on_terminal(&cluster, "scan"), format!("{ESCAPED}\t{ESCAPED}\n"));
    for (arguments, expected) in [
        ("dump --format=tsv", ESCAPED),
        ("members", ESCAPED),
        ("ring", ESCAPED),
        ("dump", ESCAPED_IN_JSON),
        ("scan --json", ESCAPED_IN_JSON),
        ("get \"$C\" --json", ESCAPED_IN_JSON),
        ("members --json", ESCAPED_IN_JSON),
        ("load \"$C\"", r"\u{202e}"),
        ("get a --timeout \"$C\"", r"\xe2\x80\xae"),
    ] {
        let output = on_terminal(&cluster, arguments);
        assert!(output.contains(expected), "{arguments}: {output:?}");
        assert!(
            !output.contains(['\x1b', '\x7f', '\u{9b}', '\u{202e}']),
            "{arguments}: {output:?}"
        );
    }

    assert_eq!(distkv(&["get", CONTROLS, &at]).ok(), format!("{CONTROLS}\n"));
    assert_eq!(distkv(&["scan", &at]).ok(), format!("{CONTROLS}\t{CONTROLS}\n"));
    assert!(distkv(&["members", &at]).ok().contains(CONTROLS));
}
