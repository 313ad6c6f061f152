//! `distkv put`, `get`, `delete`, `increment` and `members`: each connects as a thin client and runs one operation.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use kvcore::api::{
    Bytes, CallOptions, Consistency, DeleteOptions, Entry, Expiry, PutOptions, Result, ScanOptions,
    TtlOptions, UpdateOptions, limits,
};
use serde::Serialize;

use crate::args::consistency::{self, ReadFlags};
use crate::args::endpoints::Target;
use crate::args::fence::Fenced;
use crate::args::ttl;
use crate::bulk::saved::Saved;
use crate::codec::Object;
use crate::output::report;

/// The precondition of a write.
#[derive(Args)]
struct IfRevision {
    /// Only if the key has this revision (0: absent); otherwise fail and report the current revision
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,
}

#[derive(Args)]
pub struct Put {
    key: OsString,
    /// The value; `-` reads it from stdin
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    #[command(flatten)]
    condition: IfRevision,
    /// Only if the key is absent
    #[arg(long, conflicts_with = "if_revision")]
    if_absent: bool,
    /// Delete the key after this long, such as 30 or 2h [default: never; removes an earlier TTL]
    #[arg(long, value_name = "DURATION", value_parser = ttl::parse, allow_hyphen_values = true)]
    ttl: Option<Duration>,
    /// Keep the key's TTL or lease
    #[arg(long, conflicts_with = "ttl")]
    keep_ttl: bool,
    #[command(flatten)]
    fenced: Fenced,
    /// Print a JSON object: revision
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Put {
    pub fn run(self) -> Result<ExitCode> {
        let value = if self.value == "-" { stdin()? } else { self.value.into_vec().into() };
        let (client, options) = self.target.connect()?;
        let options = CallOptions {
            if_revision: self.condition.if_revision,
            if_absent: self.if_absent,
            ..options
        };
        let expiry = Expiry::new(self.ttl, None)?.keeping(self.keep_ttl)?;
        let revision = client
            .put(
                bytes(self.key),
                value,
                PutOptions { call: options, expiry, fence: self.fenced.fence },
            )
            .wait()?;
        report::print_number("revision", revision, self.json)
    }
}

#[derive(Args)]
pub struct Get {
    key: OsString,
    /// Print the revision and a tab first
    #[arg(long, conflicts_with = "json")]
    revision: bool,
    /// Print a JSON object: key, value, revision, consistency; non-UTF-8 data as key_base64 or value_base64
    #[arg(long)]
    json: bool,
    /// Write exactly the bytes of the value: no newline, and no escaping on a terminal
    #[arg(long, conflicts_with_all = ["json", "revision"])]
    raw: bool,
    #[command(flatten)]
    freshness: ReadFlags,
    #[command(flatten)]
    saved: Saved,
    #[command(flatten)]
    target: Target,
}

/// The output of `get --json`.
#[derive(Serialize)]
struct GetOutput {
    #[serde(flatten)]
    object: Object,
    consistency: &'static str,
}

impl Get {
    fn read(&self, key: &Bytes) -> Result<Option<Entry>> {
        let end = Some([key, &[0][..]].concat().into());
        let range = ScanOptions { start: Some(key.clone()), end, ..ScanOptions::default() };
        if let Some(mut excerpt) = self.saved.read(&self.target, range)? {
            let found = excerpt.next_page()?.pop();
            let consistency = Consistency::Stale;
            return Ok(found.map(|pair| Entry {
                value: pair.value,
                revision: pair.revision,
                consistency,
            }));
        }
        let (client, options) = self.target.connect()?;
        let consistency = self.freshness.consistency();
        let prefer = self.freshness.prefer();
        client.get(key.clone(), CallOptions { consistency, prefer, ..options }).wait()
    }

    pub fn run(self) -> Result<ExitCode> {
        let key = bytes(self.key.clone());
        match self.read(&key)? {
            Some(entry) if self.raw => report::print_raw(&entry.value).map(|()| ExitCode::SUCCESS),
            Some(entry) => {
                let value = [&entry.value, b"\n".as_slice()].concat();
                let text = match (self.json, self.revision) {
                    (true, _) => entry_json(&key, &entry)?.into_bytes(),
                    (_, true) => [format!("{}\t", entry.revision).as_bytes(), &value].concat(),
                    _ => value,
                };
                report::print(&text)?;
                Ok(ExitCode::SUCCESS)
            }
            None => {
                report::eprint_line("absent");
                Ok(ExitCode::FAILURE)
            }
        }
    }
}

#[derive(Args)]
pub struct Delete {
    key: OsString,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    fenced: Fenced,
    /// Print a JSON object: existed
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Delete {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let options = CallOptions { if_revision: self.condition.if_revision, ..options };
        let existed = client
            .delete(bytes(self.key), DeleteOptions { call: options, fence: self.fenced.fence })
            .wait()?;
        let text = if existed { "deleted\n" } else { "absent\n" };
        report::print_json_or(self.json, &serde_json::json!({ "existed": existed }), text)
    }
}

#[derive(Args)]
pub struct Increment {
    key: OsString,
    /// The amount to add; may be negative
    #[arg(allow_negative_numbers = true, default_value_t = 1)]
    by: i64,
    /// Delete the key after this long, unless it has a TTL or lease already, which it keeps
    #[arg(long, value_name = "DURATION", value_parser = ttl::parse, allow_hyphen_values = true)]
    ttl: Option<Duration>,
    /// Keep the key's TTL or lease [default: true]
    #[arg(long, value_name = "BOOL", conflicts_with = "ttl", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    keep_ttl: Option<bool>,
    /// Print a JSON object: value
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Increment {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let ttl = TtlOptions { ttl: self.ttl, keep_ttl: self.keep_ttl };
        let value = client
            .increment(bytes(self.key), self.by, UpdateOptions { call: options, ttl })
            .wait()?;
        report::print_number("value", value, self.json)
    }
}

#[derive(Args)]
pub struct Members {
    /// Print a JSON array of objects
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Members {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        let members = client.members().wait()?;
        report::print_json_or(self.json, &members, &report::members(&members))
    }
}

fn entry_json(key: &Bytes, entry: &Entry) -> Result<String> {
    let object = Object::new(key, Some(&entry.value), entry.revision);
    report::json(&GetOutput { object, consistency: consistency::name(entry.consistency) })
}

/// An argument as a key or value, without any decoding.
pub fn bytes(argument: OsString) -> Bytes {
    argument.into_vec().into()
}

/// Reads stdin, up to one byte more than the value size limit.
pub fn stdin() -> Result<Bytes> {
    let mut value = Vec::new();
    let limit = limits::VALUE_BYTES as u64 + 1;
    std::io::stdin().lock().take(limit).read_to_end(&mut value)?;
    Ok(value.into())
}

#[cfg(test)]
mod tests {
    use kvcore::api::Consistency;

    use super::*;
    use crate::args::parse_flags;

    #[test]
    fn json_output_includes_the_consistency_level() {
        let output = |key: &'static [u8], value: &'static [u8]| -> serde_json::Value {
            let value = Bytes::from_static(value);
            let entry = Entry { value, revision: 7, consistency: Consistency::Stale };
            serde_json::from_str(&entry_json(&Bytes::from_static(key), &entry).unwrap()).unwrap()
        };
        let text = serde_json::json!({
            "key": "a", "value": "", "revision": 7, "consistency": "stale"
        });
        assert_eq!(output(b"a", b""), text);
        let other = serde_json::json!({
            "key_base64": "/w==", "value_base64": "AP8=", "revision": 7, "consistency": "stale"
        });
        assert_eq!(output(b"\xff", b"\0\xff"), other);
    }

    #[test]
    fn output_flags_are_mutually_exclusive() {
        let line = |line: &[&str]| parse_flags::<Get>(&[&["key"], line].concat());
        assert!(line(&["--revision"]).is_ok_and(|get| get.revision));
        assert!(line(&["--json"]).is_ok_and(|get| get.json));
        assert!(line(&["--json", "--revision"]).is_err());
        assert!(line(&["--raw", "--json"]).is_err());
        assert!(line(&["--raw", "--revision"]).is_err());
        assert!(line(&["another"]).is_err());
    }
}
