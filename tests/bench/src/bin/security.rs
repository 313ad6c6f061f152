//! Measures what TLS with access control, and request metrics, cost in throughput.
//!
//! Three clusters of three nodes take turns under the same load, so that drift of the machine affects all alike.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;

use bench::Verdict;
use bench::turns::{Turns, start};
use clap::Parser;
use cluster::{TestEnv, TestNode, binary, distkv};
use kvcore::api::{CallOptions, Client, Settings};

/// Compares plaintext, TLS with a restricted user's token, and plaintext without request metrics.
#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    turns: Turns,
}

fn main() -> ExitCode {
    let samples = CommandLine::parse().turns.measure(|env| {
        [
            plaintext(env, "plain", &[]),
            secure(env),
            plaintext(env, "bare", &["--disable-request-metrics"]),
        ]
    });
    let mut verdict = Verdict::default();
    for (name, samples) in samples {
        let [plain, tls, bare] = samples.means();
        println!(
            "{name}/s: plaintext {plain:.0}, TLS {tls:.0}, without metrics {bare:.0}; standard error of the differences {:.0} and {:.0}",
            samples.error(1, 0),
            samples.error(2, 0)
        );
        verdict.at_least(&format!("{name} with TLS, % of plaintext"), 100.0 * tls / plain, 85.0);
        verdict.at_most(&format!("{name} lost to metrics, %"), 100.0 * (1.0 - plain / bare), 3.0);
    }
    verdict.code()
}

fn plaintext(env: &TestEnv, name: &str, flags: &[&str]) -> (Client, Vec<TestNode>) {
    start(env, name, binary(), flags, &Settings::default())
}

fn secure(env: &TestEnv) -> (Client, Vec<TestNode>) {
    let [ca, node, root] =
        ["ca", "node", "root"].map(|name| env.path().join(name).display().to_string());
    distkv(&["certs", "ca", &ca]).ok();
    distkv(&["certs", "node", "127.0.0.1", "--ca", &ca, "--out", &node]).ok();
    distkv(&["certs", "client", "root", "--ca", &ca, "--out", &root]).ok();
    let mut settings = Settings::default();
    settings.set("tls_dir", root.as_str()).unwrap();
    let (admin, nodes) = start(env, "tls", binary(), &["--tls-dir", &node], &settings);
    for command in ["role add app", "role grant app readwrite app/", "user add app --role app"] {
        let words: Vec<_> = command
            .split(' ')
            .chain(["--tls-dir", &root, "--endpoints", &nodes[0].address])
            .collect();
        distkv(&words).ok();
    }
    settings
        .set("token", admin.create_token("app", CallOptions::default()).wait().unwrap())
        .unwrap();
    (settings.connect(&nodes[0].address).wait().unwrap(), nodes)
}
