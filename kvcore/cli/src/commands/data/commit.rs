//! `distkv commit`: applies writes atomically if checks hold.

use std::ffi::OsString;
use std::fmt::Display;
use std::process::ExitCode;
use std::str::FromStr;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use kvcore::api::{Bytes, Change, Changed, Check, Result};
use serde_json::json;

use super::kv::{bytes, stdin};
use crate::args::endpoints::Target;
use crate::args::prefix::Literal;
use crate::output::report;

/// The name, value names and help text of each repeatable flag.
const FLAGS: [(&str, &[&str], &str); 7] = [
    (
        "if-revision",
        &["KEY", "REVISION"],
        "Check that KEY has REVISION (0: absent); takes both arguments",
    ),
    ("if-absent", &["KEY"], "Check that the key is absent"),
    (
        "if-empty-range",
        &["START", "END"],
        "Check that there are no keys from START to END except those named by --if-revision; takes \
         both arguments. END is exclusive, and unbounded if empty",
    ),
    (
        "if-empty-prefix",
        &["PREFIX"],
        "Check that no key has this prefix except those named by --if-revision",
    ),
    (
        "put",
        &["KEY", "VALUE"],
        "Set KEY to VALUE; takes both arguments. One VALUE may be `-`, which reads stdin",
    ),
    ("delete", &["KEY"], "Remove a key"),
    (
        "add",
        &["KEY", "AMOUNT"],
        "Add AMOUNT to the integer at KEY, and keep its TTL; takes both arguments",
    ),
];

#[derive(Args)]
pub struct Commit {
    #[command(flatten)]
    request: Request,
    #[command(flatten)]
    literal: Literal,
    /// Print a JSON array with an object per write: revision for a put or an add, existed for a delete
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Commit {
    pub fn run(self) -> Result<ExitCode> {
        let Request { checks, check_flags, prefixes, mut writes } = self.request;
        for prefix in &prefixes {
            self.literal.check(prefix)?;
        }
        if let Some(value) = writes.iter_mut().find_map(stdin_placeholder) {
            *value = stdin()?;
        }
        let (client, options) = self.target.connect()?;
        let results = client.commit(checks, writes, options).wait().map_err(|error| match error
            .failed_check()
            .and_then(|index| check_flags.get(index))
        {
            Some(flag) => error.with("failed", flag),
            None => error,
        })?;
        let text = match self.json {
            true => report::json(&results.into_iter().map(object).collect::<Vec<_>>())?,
            false => results.into_iter().map(line).collect(),
        };
        report::print_result(&text)
    }
}

fn line(result: Changed) -> String {
    match result {
        Changed::Put { revision } => format!("{revision}\n"),
        Changed::Deleted { existed: true } => "deleted\n".into(),
        Changed::Deleted { existed: false } => "absent\n".into(),
    }
}

fn object(result: Changed) -> serde_json::Value {
    match result {
        Changed::Put { revision } => json!({ "revision": revision }),
        Changed::Deleted { existed } => json!({ "existed": existed }),
    }
}

/// The value of a put, if it is to be read from stdin.
fn stdin_placeholder(write: &mut Change) -> Option<&mut Bytes> {
    match write {
        Change::Put { value, .. } if value == "-" => Some(value),
        _ => None,
    }
}

/// Checks and writes in command-line order, which derived parsers do not keep across different flags.
#[derive(Default)]
struct Request {
    checks: Vec<Check>,
    /// Each check as it was typed, for error messages.
    check_flags: Vec<String>,
    /// The values of `--if-empty-prefix`.
    prefixes: Vec<Bytes>,
    writes: Vec<Change>,
}

impl Request {
    fn add(&mut self, flag: &str, values: &[Bytes]) -> Result<(), clap::Error> {
        let check = match (flag, values) {
            ("put", [key, value]) => {
                self.writes.push(Change::Put { key: key.clone(), value: value.clone() });
                return Ok(());
            }
            ("delete", [key]) => {
                self.writes.push(Change::Delete { key: key.clone() });
                return Ok(());
            }
            ("add", [key, by]) => {
                self.writes.push(Change::Add { key: key.clone(), by: number(flag, "amount", by)? });
                return Ok(());
            }
            ("if-revision", [key, revision]) => {
                Check::revision(key.clone(), number(flag, "revision", revision)?)
            }
            ("if-absent", [key]) => Check::absent(key.clone()),
            ("if-empty-range", [start, end]) => {
                Check::range(start.clone(), (!end.is_empty()).then(|| end.clone()))
            }
            ("if-empty-prefix", [prefix]) => {
                self.prefixes.push(prefix.clone());
                Check::prefix(prefix.clone())
            }
            _ => return Err(clap::Error::new(ErrorKind::WrongNumberOfValues)),
        };
        let typed: Vec<_> = values.iter().map(|value| quoted(value)).collect();
        self.checks.push(check);
        self.check_flags.push(format!("--{flag} {}", typed.join(" ")));
        Ok(())
    }
}

fn number<T: FromStr<Err: Display>>(
    flag: &str,
    name: &str,
    value: &[u8],
) -> Result<T, clap::Error> {
    let text = String::from_utf8_lossy(value);
    text.parse().map_err(|error| {
        let message = format!("invalid {name} '{text}' for '--{flag}': {error}");
        clap::Error::raw(ErrorKind::ValueValidation, message)
    })
}

fn quoted(value: &[u8]) -> String {
    match str::from_utf8(value) {
        Ok(text) => format!("'{}'", text.escape_debug()),
        Err(_) => format!("'{}'", value.escape_ascii()),
    }
}

impl FromArgMatches for Request {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Request, clap::Error> {
        let mut occurrences = Vec::new();
        for (flag, value_names, _) in FLAGS {
            let positions = matches.indices_of(flag).into_iter().flatten();
            let values = matches.get_occurrences::<OsString>(flag).into_iter().flatten();
            for (position, values) in positions.step_by(value_names.len()).zip(values) {
                occurrences.push((position, flag, values.cloned().map(bytes).collect::<Vec<_>>()));
            }
        }
        occurrences.sort_by_key(|(position, ..)| *position);
        let mut request = Request::default();
        for (_, flag, values) in occurrences {
            request.add(flag, &values)?;
        }
        if request.writes.iter_mut().filter_map(stdin_placeholder).count() > 1 {
            let message = "only one '--put' can read its value from stdin";
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
        }
        Ok(request)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Request::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Request {
    fn augment_args(command: Command) -> Command {
        let flags = FLAGS.map(|(name, value_names, help)| {
            Arg::new(name)
                .long(name)
                .help(help)
                .value_names(value_names)
                .num_args(value_names.len())
                .action(ArgAction::Append)
                .allow_hyphen_values(true)
                .value_parser(OsStringValueParser::new().try_map(reject_flag))
        });
        let names = FLAGS.map(|(name, ..)| name);
        command
            .args(flags)
            .group(ArgGroup::new("request").args(names).multiple(true).required(true))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Request::augment_args(command)
    }
}

/// Keys and values may start with a hyphen, because `--` cannot escape the values of a flag. One of this command's
/// own flags in their place means that a value is missing.
fn reject_flag(value: OsString) -> Result<OsString, &'static str> {
    let long = value.to_str().and_then(|text| text.strip_prefix("--")?.split('=').next());
    let is_flag = long.is_some_and(|long| {
        let mut command = Commit::augment_args(Command::new("commit"));
        command.build();
        command.get_arguments().any(|flag| flag.get_long() == Some(long))
    });
    if is_flag { Err("this is a flag, so a value is missing before it") } else { Ok(value) }
}
