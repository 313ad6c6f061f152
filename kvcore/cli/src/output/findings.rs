//! Prints reports that are collected from all nodes, and fails if they are partial.

use std::process::ExitCode;

use kvcore::api::{Coverage, Result};
use serde_json::Value;

use super::report;
use crate::codec;

/// Prints a report. As JSON it gets the fields of its coverage. A partial one exits with 1, and stderr says what is
/// missing.
///
/// # Errors
/// As [`report::print`].
pub fn print(
    as_json: bool,
    coverage: &Coverage,
    mut object: Value,
    text: &str,
) -> Result<ExitCode> {
    if let (true, Some(fields)) = (as_json, object.as_object_mut()) {
        fields.insert("partial".into(), coverage.partial.into());
        fields.insert("missing_nodes".into(), coverage.missing_nodes.clone().into());
        fields.insert("missing_partitions".into(), coverage.missing_partitions.clone().into());
        report::print(report::json(&object)?.as_bytes())?;
    } else {
        report::print(text.as_bytes())?;
    }
    print_missing(coverage);
    Ok(if coverage.partial { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Names the missing nodes and partitions on stderr.
fn print_missing(coverage: &Coverage) {
    if !coverage.missing_nodes.is_empty() {
        report::eprint_line(&format!(
            "partial result: these nodes are down, slow or too old: {}",
            coverage.missing_nodes.join(", ")
        ));
    }
    if !coverage.missing_partitions.is_empty() {
        let numbers = Vec::from_iter(coverage.missing_partitions.iter().map(u16::to_string));
        report::eprint_line(&format!(
            "partial result: these partitions had no single leader: {}",
            numbers.join(", ")
        ));
    }
}

/// A key or other text from a client, escaped as by `scan`.
pub fn key(bytes: &[u8]) -> String {
    let mut text = Vec::new();
    codec::escape(bytes, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// Names the keys with a prefix, in a sentence.
pub fn keys_with(prefix: &[u8]) -> String {
    match prefix {
        [] => "ALL keys, since the prefix is empty".into(),
        _ => format!("the keys with the prefix \"{}\"", key(prefix)),
    }
}

/// A duration in its two largest units.
pub fn duration(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h{}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d{}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// A cell that may have no value.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_duration_has_at_most_two_units() {
        let shown = [999, 59_999, 61_000, 3_660_000, 90_000_000].map(super::duration);
        assert_eq!(shown, ["999ms", "59s", "1m1s", "1h1m", "1d1h"]);
    }
}
