//! Runs the conformance scripts in every language and prints a table of results.
//!
//! Each language has a runner in `run/`, specified in `README.md`. A missing result for a script and mode is a
//! failure.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use clap::Parser;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value;

/// A runner's exit code if its toolchain is missing.
const SKIPPED: i32 = 77;

/// Runs the scripts in every language.
#[derive(Parser)]
struct Args {
    /// The directory containing `scripts/` and `run/`
    folder: PathBuf,
    /// Languages to run (default: all)
    languages: Vec<String>,
    /// Timeout per language, including its build
    #[arg(long, default_value_t = 1200)]
    seconds: u64,
}

/// The result of one script in one mode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Passed,
    Skipped,
    Failed,
}

/// The results of one language.
#[derive(Default)]
struct Report {
    outcomes: BTreeMap<(String, String), Outcome>,
    /// Output lines for failed and skipped scripts.
    messages: Vec<String>,
    /// Set if the whole language was skipped.
    skip_reason: Option<String>,
    /// Whether the runner timed out or exited abnormally.
    runner_failed: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn run(args: &Args) -> Result<bool, String> {
    let scripts = args.folder.join("scripts");
    let cases = cases(&scripts)?;
    let mut languages = args.languages.clone();
    if languages.is_empty() {
        languages = names(&args.folder.join("run"))?;
    }
    let timeout = Duration::from_secs(args.seconds);
    // The runners mostly wait for timeouts, so all of them run at once.
    let run = |language: String| {
        let report = run_scripts(&args.folder.join("run").join(&language), &scripts, timeout)?;
        Ok((language, report))
    };
    let mut reports = std::thread::scope(|scope| {
        let runs: Vec<_> =
            languages.into_iter().map(|language| scope.spawn(|| run(language))).collect();
        let ended =
            runs.into_iter().map(|run| run.join().map_err(|_| "a runner's thread panicked")?);
        ended.collect::<Result<Vec<_>, String>>()
    })?;
    for (_, report) in &mut reports {
        report.fail_missing(&cases);
    }
    print(&cases, &reports);
    Ok(reports
        .iter()
        .all(|(_, report)| !report.runner_failed && report.count(Outcome::Failed) == 0))
}

/// All pairs of script name and mode.
fn cases(scripts: &Path) -> Result<BTreeSet<(String, String)>, String> {
    let mut cases = BTreeSet::new();
    for file in names(scripts)? {
        let Some(name) = file.strip_suffix(".json") else { continue };
        let failed = |error: &dyn std::fmt::Display| format!("{file}: {error}");
        let text = std::fs::read_to_string(scripts.join(&file)).map_err(|error| failed(&error))?;
        let script: Value = serde_json::from_str(&text).map_err(|error| failed(&error))?;
        let modes = script.get("modes").and_then(Value::as_array);
        for mode in ["embedded", "thin"] {
            if modes.is_none_or(|modes| modes.iter().any(|one| one == mode)) {
                cases.insert((name.to_owned(), mode.to_owned()));
            }
        }
    }
    Ok(cases)
}

fn names(folder: &Path) -> Result<Vec<String>, String> {
    let failed = |error| format!("{}: {error}", folder.display());
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Runs the scripts with one language's runner.
fn run_scripts(runner: &Path, scripts: &Path, timeout: Duration) -> Result<Report, String> {
    let deadline = Instant::now() + timeout;
    let failed = |error| format!("{}: {error}", runner.display());
    // A separate process group allows killing the runner with its children.
    let mut child = Command::new(runner)
        .arg(scripts)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(failed)?;
    let (sender, receiver) = mpsc::channel();
    let output = child.stdout.take().ok_or("a runner has no output")?;
    std::thread::spawn(move || {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.map(|line| sender.send(line)).take_while(Result::is_ok).for_each(drop);
    });
    let mut result = Report::default();
    let mut last = String::new();
    loop {
        match receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                eprintln!("{}: {line}", runner.file_name().unwrap_or_default().display());
                result.record_line(&line);
                last = line;
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                kill_group(&mut child)?;
                result.messages.push(format!("FAILED: timed out after {} s", timeout.as_secs()));
                result.runner_failed = true;
                return Ok(result);
            }
        }
    }
    let status = child.wait().map_err(failed)?;
    match status.code() {
        Some(SKIPPED) => result.skip_reason = Some(last),
        Some(0) => {}
        Some(1) if result.count(Outcome::Failed) > 0 => {}
        _ => {
            result.messages.push(format!("FAILED: the runner exited with {status}: {last}"));
            result.runner_failed = true;
        }
    }
    Ok(result)
}

fn kill_group(child: &mut Child) -> Result<(), String> {
    let group = i32::try_from(child.id()).map_err(|error| error.to_string())?;
    killpg(Pid::from_raw(group), Signal::SIGKILL).map_err(|error| error.to_string())?;
    child.wait().map(drop).map_err(|error| error.to_string())
}

impl Report {
    /// Records one line of runner output.
    fn record_line(&mut self, line: &str) {
        let mut words = line.split([' ', ':']);
        let outcome = match words.next() {
            Some("ok") => Outcome::Passed,
            Some("FAILED") => Outcome::Failed,
            Some("skipped") => Outcome::Skipped,
            _ => return,
        };
        if let (Some(name), Some(mode)) = (words.next(), words.next()) {
            self.outcomes.insert((name.to_owned(), mode.to_owned()), outcome);
            if outcome != Outcome::Passed {
                self.messages.push(line.to_owned());
            }
        }
    }

    /// Marks cases without a result as failed.
    fn fail_missing(&mut self, cases: &BTreeSet<(String, String)>) {
        if self.skip_reason.is_some() {
            return;
        }
        for case in cases {
            if !self.outcomes.contains_key(case) {
                self.outcomes.insert(case.clone(), Outcome::Failed);
                self.messages.push(format!("FAILED {} {}: no result", case.0, case.1));
            }
        }
    }

    fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.values().filter(|one| **one == outcome).count()
    }

    /// A script's worst outcome across its modes.
    fn summary(&self, script: &str) -> &'static str {
        let outcomes = self.outcomes.iter().filter(|((name, _), _)| name == script);
        match outcomes.map(|(_, outcome)| *outcome).max() {
            _ if self.skip_reason.is_some() => "-",
            Some(Outcome::Passed) => "ok",
            Some(Outcome::Skipped) | None => "-",
            Some(Outcome::Failed) => "FAILED",
        }
    }
}

fn print(cases: &BTreeSet<(String, String)>, reports: &[(String, Report)]) {
    let scripts: BTreeSet<&str> = cases.iter().map(|(name, _)| name.as_str()).collect();
    let first = scripts.iter().map(|name| name.len()).max().unwrap_or(0);
    let row = |name: &str, cells: &mut dyn Iterator<Item = String>| {
        let cells =
            cells.zip(reports).map(|(cell, (name, _))| format!("{cell:>0$}", name.len().max(6)));
        println!("{name:first$}  {}", cells.collect::<Vec<_>>().join("  "));
    };
    println!();
    row("", &mut reports.iter().map(|(language, _)| language.clone()));
    for script in scripts {
        row(script, &mut reports.iter().map(|(_, report)| report.summary(script).to_owned()));
    }
    for (name, outcome) in
        [("passed", Outcome::Passed), ("failed", Outcome::Failed), ("skipped", Outcome::Skipped)]
    {
        let count = |report: &Report| match report.skip_reason {
            Some(_) => "-".to_owned(),
            None => report.count(outcome).to_string(),
        };
        row(name, &mut reports.iter().map(|(_, report)| count(report)));
    }
    println!();
    for (language, report) in reports {
        if let Some(reason) = &report.skip_reason {
            println!("{language}: {reason}");
            continue;
        }
        report.messages.iter().for_each(|message| println!("{language}: {message}"));
    }
}
