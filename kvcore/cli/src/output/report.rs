//! Prints results to stdout and diagnostics to stderr, and formats member and inspection reports.

use std::io::Write;
use std::process::ExitCode;

#[cfg(feature = "rocksdb")]
use kvcore::api::Inspection;
use kvcore::api::{Error, MemberStatus, Result};

use super::table;
use crate::terminal;

/// Writes and flushes stdout. On a terminal, control characters other than tabs and newlines are escaped.
///
/// # Errors
/// `Internal` if stdout is not writable, `StorageFull` if it is a file on a full disk.
pub fn print(result: &[u8]) -> Result<()> {
    if *terminal::STDOUT { print_raw(terminal::text(result).as_bytes()) } else { print_raw(result) }
}

/// Writes exactly these bytes to stdout, even if it is a terminal.
///
/// # Errors
/// As [`print()`].
pub fn print_raw(result: &[u8]) -> Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(result)?;
    stdout.flush()?;
    Ok(())
}

/// Prints a result; to stderr if stdout carries data.
///
/// # Errors
/// As [`print()`].
pub fn print_summary(text: &str, stdout_is_taken: bool) -> Result<()> {
    if stdout_is_taken {
        eprint_line(text.trim_end());
        return Ok(());
    }
    print(text.as_bytes())
}

/// Prints a number on a line, or as the only field of a JSON object.
///
/// # Errors
/// As [`print()`].
pub fn print_number(
    field: &str,
    number: impl Into<serde_json::Number>,
    as_json: bool,
) -> Result<ExitCode> {
    let number = number.into();
    print_json_or(as_json, &serde_json::json!({ field: number }), &format!("{number}\n"))
}

/// Prints the result of a command that has succeeded.
pub fn print_result(text: &str) -> Result<ExitCode> {
    print(text.as_bytes()).map(|()| ExitCode::SUCCESS)
}

/// As [`print_result`], with either `value` as JSON or `text`.
pub fn print_json_or(as_json: bool, value: &impl serde::Serialize, text: &str) -> Result<ExitCode> {
    if as_json { print_result(&json(value)?) } else { print_result(text) }
}

/// Writes one line to stderr.
pub fn eprint_line(line: &str) {
    let line = if *terminal::STDERR { &terminal::text(line.as_bytes()) } else { line };
    // A failure to write to stderr cannot be reported.
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// Writes a warning to stderr.
pub fn warn(message: &str) {
    eprint_line(&format!("warning: {message}"));
}

/// Serializes a value as indented JSON.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn json<T: serde::Serialize>(value: &T) -> Result<String> {
    serde_json::to_string_pretty(value)
        .map(|text| if *terminal::STDOUT { terminal::json(&text) } else { text })
        .map(|text| text + "\n")
        .map_err(|error| Error::internal("a report cannot be encoded as JSON").because(error))
}

/// Renders the members as a table.
pub fn members(members: &[MemberStatus]) -> String {
    let heading = ["NODE", "ADDRESS", "STATE", "WEIGHT", "ZONE", "REPLICAS", "LEADERS"];
    let rows = members.iter().map(|member| {
        [
            member.id.clone(),
            member.address.clone(),
            member.state.clone(),
            member.weight.to_string(),
            member.zone.clone().unwrap_or_else(|| "-".into()),
            member.replicas.to_string(),
            member.leaders.to_string(),
        ]
    });
    table::table(heading, rows)
}

/// Renders a data directory's file statistics and a table of its replicas.
#[cfg(feature = "rocksdb")]
pub fn inspection(inspection: &Inspection) -> String {
    let log = &inspection.log;
    let state = &inspection.state;
    let fields = [
        ("node", inspection.node.clone().unwrap_or_else(|| "-".into())),
        ("cluster", inspection.cluster.clone().unwrap_or_else(|| "-".into())),
        ("log", format!("{} segments, {} bytes", log.segments, log.bytes)),
        ("spare segments", format!("{}, {} bytes", log.spares, log.spare_bytes)),
        ("state", format!("{} files, {} bytes", state.files, state.bytes)),
        ("corrupt replicas", inspection.damaged.len().to_string()),
        ("interrupted snapshots", inspection.interrupted.len().to_string()),
        ("findings", inspection.findings.len().to_string()),
    ];
    let mut text: String =
        fields.iter().map(|(name, value)| format!("{name:<24}{value}\n")).collect();
    let heading = [
        "GROUP",
        "REPLICA",
        "TERM",
        "PURGED",
        "FIRST",
        "LAST",
        "COMMITTED",
        "APPLIED",
        "ENTRIES",
        "LOG BYTES",
        "KEYS",
        "BYTES",
        "REVISION",
    ];
    let or_dash = |number: Option<u64>| number.map_or_else(|| "-".into(), |n| n.to_string());
    let rows = inspection.replicas.iter().map(|replica| {
        [
            replica.group.clone(),
            replica.replica.to_string(),
            or_dash(replica.term),
            or_dash(replica.purged),
            or_dash(replica.first),
            or_dash(replica.last),
            or_dash(replica.committed),
            or_dash(replica.applied),
            replica.entries.to_string(),
            replica.log_bytes.to_string(),
            replica.keys.to_string(),
            replica.bytes.to_string(),
            replica.revision.to_string(),
        ]
    });
    text.push('\n');
    text.push_str(&table::table(heading, rows));
    for finding in &inspection.findings {
        text.push_str(&format!("corruption: {finding}\n"));
    }
    text
}

/// Prints a result as JSON, or as a line of text.
pub fn print_json_or_text(as_json: bool, object: &serde_json::Value, text: &str) -> Result<()> {
    let text = if as_json { json(object)? } else { format!("{text}\n") };
    print(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_columns_are_aligned() {
        let one = MemberStatus {
            id: "00abcdef01234567".into(),
            address: "127.0.0.1:7400".into(),
            state: "up".into(),
            weight: 1.0,
            zone: None,
            replicas: 64,
            leaders: 21,
        };
        let other = MemberStatus {
            address: "a-long-name.example:7400".into(),
            zone: Some("rack-1".into()),
            ..one.clone()
        };
        assert_eq!(
            members(&[one, other]),
            "NODE              ADDRESS                   STATE  WEIGHT  ZONE    REPLICAS  LEADERS\n\
             00abcdef01234567  127.0.0.1:7400            up     1       -       64        21\n\
             00abcdef01234567  a-long-name.example:7400  up     1       rack-1  64        21\n"
        );
    }
}
