//! `distkv queue put`: adds one job, or one for each line of stdin.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use clap::Args;
use encoding_rs::Encoding;
use kvcore::api::{Bytes, CallOptions, DEDUP_WINDOW, Result};
use serde_json::json;

use super::kv::{bytes, stdin};
use crate::args::endpoints::Target;
use crate::args::seconds;
use crate::bulk::sink::Sink;
use crate::import::{self, Lines};
use crate::output::report;

const BATCH_JOBS: usize = 1000;

#[derive(Args)]
pub struct Put {
    /// The name of the queue: 1 to 200 bytes, without /
    name: OsString,
    /// The value; `-` reads it from stdin
    #[arg(allow_negative_numbers = true, required_unless_present = "lines")]
    value: Option<OsString>,
    /// In place of VALUE, add a job for each line of stdin that is not empty, without its LF, CRLF or CR. After an error, the jobs whose ids were printed remain
    #[arg(long, conflicts_with_all = ["value", "key", "window"])]
    lines: bool,
    /// Convert the lines from this encoding, such as utf-8, utf-16le or windows-1252, to UTF-8. A byte order mark overrides it, and is removed [default: that of the mark; otherwise keep the bytes]
    #[arg(long, value_name = "NAME", requires = "lines", conflicts_with = "value", value_parser = import::parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// Time after which the job becomes ready
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = seconds::delay, allow_hyphen_values = true)]
    delay: Duration,
    /// A deduplication key: if the queue got a job with it within that job's --window, add none and print that job's id
    #[arg(long)]
    key: Option<OsString>,
    /// How long --key prevents another job, even after this one is done [default: 10m]
    #[arg(long, value_name = "DURATION", requires = "key", value_parser = seconds::delay, allow_hyphen_values = true)]
    window: Option<Duration>,
    /// Print a JSON object: id. With --lines, one per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Put {
    pub fn run(self) -> Result<()> {
        let value = match self.value {
            None => return self.put_lines(),
            Some(value) if value == "-" => stdin()?,
            Some(value) => bytes(value),
        };
        let (client, options) = self.target.connect()?;
        let name = bytes(self.name);
        let window = self.window.unwrap_or(DEDUP_WINDOW);
        let adding = match self.key {
            Some(key) => client.enqueue_once(name, value, bytes(key), window, self.delay, options),
            None => client.enqueue(name, value, self.delay, options),
        };
        let id = adding.wait()?;
        report::print_json_or_text(self.json, &json!({ "id": id }), &id)
    }

    fn put_lines(self) -> Result<()> {
        let (client, _) = self.target.connect()?;
        let name = bytes(self.name);
        let mut lines = Lines::open(io::stdin(), self.encoding)?;
        let mut added = 0;
        loop {
            let mut values = Vec::new();
            // The lines before an invalid one are added first.
            let has_ended = read_batch(&mut lines, &mut values);
            let ids = client.enqueue_many(name.clone(), values, self.delay, CallOptions::default());
            let ids = ids.wait().map_err(|error| error.with("jobs_added_before", added))?;
            added += ids.len();
            let line = |id| if self.json { json!({ "id": id }).to_string() } else { id };
            // The remaining jobs are added even if stdout is closed.
            Sink::Stdout
                .write(String::from_iter(ids.into_iter().map(|id| line(id) + "\n")).as_bytes())?;
            if has_ended.map_err(|error| error.with("jobs_added_before", added))? {
                return Ok(());
            }
        }
    }
}

/// Reads the next values, and returns whether the input has ended. It waits only for the first line, so a slow
/// producer's jobs start at once.
fn read_batch(lines: &mut Lines<'_>, values: &mut Vec<Bytes>) -> Result<bool> {
    while values.is_empty() || (values.len() < BATCH_JOBS && lines.is_ready()) {
        let Some(line) = lines.read()? else { return Ok(true) };
        if !line.is_empty() {
            values.push(line.into());
        }
    }
    Ok(false)
}
