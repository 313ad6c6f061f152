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

/// What a runner ends with if the machine lacks the tools to run it.
const SKIPPED: i32 = 77;

/// Runs the scripts in every language.
#[derive(Parser)]
struct CommandLine {
    /// The folder that has `scripts/` and `run/`
    folder: PathBuf,
    /// Languages; none means all there are
    languages: Vec<String>,
    /// Seconds that one language may take, with what it builds
    #[arg(long, default_value_t = 1200)]
    seconds: u64,
}

/// How one script came out in one mode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Passed,
    Skipped,
    Failed,
}

/// What a language made of the scripts.
#[derive(Default)]
struct Told {
    outcomes: BTreeMap<(String, String), Outcome>,
    /// The lines of what failed or was skipped.
    remarks: Vec<String>,
    /// Why nothing was run.
    absent: Option<String>,
    /// Whether the runner itself did not end well.
    broken: bool,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    match run(&line) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn run(line: &CommandLine) -> Result<bool, String> {
    let scripts = line.folder.join("scripts");
    let plays = plays(&scripts)?;
    let mut languages = line.languages.clone();
    if languages.is_empty() {
        languages = names(&line.folder.join("run"))?;
    }
    let patience = Duration::from_secs(line.seconds);
    // The runners mostly wait for timeouts, so all of them run at once.
    let run = |language: String| {
        let told = replay(&line.folder.join("run").join(&language), &scripts, patience)?;
        Ok((language, told))
    };
    let mut all = std::thread::scope(|scope| {
        let runs: Vec<_> =
            languages.into_iter().map(|language| scope.spawn(|| run(language))).collect();
        let ended =
            runs.into_iter().map(|run| run.join().map_err(|_| "a runner's thread panicked")?);
        ended.collect::<Result<Vec<_>, String>>()
    })?;
    for (_, told) in &mut all {
        told.complete(&plays);
    }
    print(&plays, &all);
    Ok(all.iter().all(|(_, told)| !told.broken && told.count(Outcome::Failed) == 0))
}

/// The scripts, each with the modes it is for.
fn plays(scripts: &Path) -> Result<BTreeSet<(String, String)>, String> {
    let mut plays = BTreeSet::new();
    for file in names(scripts)? {
        let Some(name) = file.strip_suffix(".json") else { continue };
        let failed = |error: &dyn std::fmt::Display| format!("{file}: {error}");
        let text = std::fs::read_to_string(scripts.join(&file)).map_err(|error| failed(&error))?;
        let script: Value = serde_json::from_str(&text).map_err(|error| failed(&error))?;
        let modes = script.get("modes").and_then(Value::as_array);
        for mode in ["embedded", "thin"] {
            if modes.is_none_or(|modes| modes.iter().any(|one| one == mode)) {
                plays.insert((name.to_owned(), mode.to_owned()));
            }
        }
    }
    Ok(plays)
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

/// Has one language replay the scripts.
fn replay(runner: &Path, scripts: &Path, patience: Duration) -> Result<Told, String> {
    let until = Instant::now() + patience;
    let failed = |error| format!("{}: {error}", runner.display());
    // In a group of its own, so that all it starts can be ended with it.
    let mut child = Command::new(runner)
        .arg(scripts)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(failed)?;
    let (tell, told) = mpsc::channel();
    let output = child.stdout.take().ok_or("a runner has no output")?;
    std::thread::spawn(move || {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.map(|line| tell.send(line)).take_while(Result::is_ok).for_each(drop);
    });
    let (mut result, mut last) = (Told::default(), String::new());
    loop {
        match told.recv_timeout(until.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                eprintln!("{}: {line}", runner.file_name().unwrap_or_default().display());
                result.hear(&line);
                last = line;
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                end(&mut child)?;
                result.remarks.push(format!("FAILED: not done after {} s", patience.as_secs()));
                result.broken = true;
                return Ok(result);
            }
        }
    }
    let status = child.wait().map_err(failed)?;
    match status.code() {
        Some(SKIPPED) => result.absent = Some(last),
        Some(0) => {}
        Some(1) if result.count(Outcome::Failed) > 0 => {}
        _ => {
            result.remarks.push(format!("FAILED: it ended with {status}: {last}"));
            result.broken = true;
        }
    }
    Ok(result)
}

fn end(child: &mut Child) -> Result<(), String> {
    let group = i32::try_from(child.id()).map_err(|error| error.to_string())?;
    killpg(Pid::from_raw(group), Signal::SIGKILL).map_err(|error| error.to_string())?;
    child.wait().map(drop).map_err(|error| error.to_string())
}

impl Told {
    /// Takes in one line of a runner.
    fn hear(&mut self, line: &str) {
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
                self.remarks.push(line.to_owned());
            }
        }
    }

    /// What it said nothing of has failed.
    fn complete(&mut self, plays: &BTreeSet<(String, String)>) {
        if self.absent.is_some() {
            return;
        }
        for play in plays {
            if !self.outcomes.contains_key(play) {
                self.outcomes.insert(play.clone(), Outcome::Failed);
                self.remarks.push(format!("FAILED {} {}: nothing was said of it", play.0, play.1));
            }
        }
    }

    fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.values().filter(|one| **one == outcome).count()
    }

    /// How a script came out in all its modes: as badly as in the worst.
    fn of(&self, script: &str) -> &'static str {
        let of_it = self.outcomes.iter().filter(|((name, _), _)| name == script);
        match of_it.map(|(_, outcome)| *outcome).max() {
            _ if self.absent.is_some() => "-",
            Some(Outcome::Passed) => "ok",
            Some(Outcome::Skipped) | None => "-",
            Some(Outcome::Failed) => "FAILED",
        }
    }
}

fn print(plays: &BTreeSet<(String, String)>, all: &[(String, Told)]) {
    let scripts: BTreeSet<&str> = plays.iter().map(|(name, _)| name.as_str()).collect();
    let first = scripts.iter().map(|name| name.len()).max().unwrap_or(0);
    let row = |name: &str, cells: &mut dyn Iterator<Item = String>| {
        let cells =
            cells.zip(all).map(|(cell, (name, _))| format!("{cell:>0$}", name.len().max(6)));
        println!("{name:first$}  {}", cells.collect::<Vec<_>>().join("  "));
    };
    println!();
    row("", &mut all.iter().map(|(language, _)| language.clone()));
    for script in scripts {
        row(script, &mut all.iter().map(|(_, told)| told.of(script).to_owned()));
    }
    for (name, outcome) in
        [("passed", Outcome::Passed), ("failed", Outcome::Failed), ("skipped", Outcome::Skipped)]
    {
        let count = |told: &Told| match told.absent {
            Some(_) => "-".to_owned(),
            None => told.count(outcome).to_string(),
        };
        row(name, &mut all.iter().map(|(_, told)| count(told)));
    }
    println!();
    for (language, told) in all {
        if let Some(reason) = &told.absent {
            println!("{language}: skipped: {reason}");
            continue;
        }
        told.remarks.iter().for_each(|remark| println!("{language}: {remark}"));
    }
}
