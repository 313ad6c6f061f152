//! `distkv queue put`: adds one job, or one for each line of stdin.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;

use clap::Args;
use encoding_rs::Encoding;
use kvcore::api::{Bytes, CallOptions, DEDUP_WINDOW, Error, Result, limits};
use serde_json::json;

use super::kv::{bytes, stdin};
use super::queue::print;
use crate::args::endpoints::Target;
use crate::args::seconds;
use crate::bulk::sink::Sink;
use crate::import;
use crate::output::report;

const BATCH_JOBS: usize = 1000;
/// The size of the input buffer. It also bounds a batch, apart from its first line.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Args)]
pub struct Put {
    /// The name of the queue: 1 to 200 bytes, without /
    name: OsString,
    /// The value; `-` reads it from stdin
    #[arg(allow_negative_numbers = true, required_unless_present = "lines")]
    value: Option<OsString>,
    /// In place of VALUE, add a job for each line of stdin that is not empty, without its LF or CRLF. After an error, the jobs whose ids were printed remain
    #[arg(long, conflicts_with_all = ["value", "key", "window"])]
    lines: bool,
    /// Convert the lines from this encoding, such as utf-8, utf-16le or windows-1252, to UTF-8. A byte order mark overrides it, and is removed [default: keep the bytes]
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
        let (name, window) = (bytes(self.name), self.window.unwrap_or(DEDUP_WINDOW));
        let adding = match self.key {
            Some(key) => client.enqueue_once(name, value, bytes(key), window, self.delay, options),
            None => client.enqueue(name, value, self.delay, options),
        };
        let id = adding.wait()?;
        print(self.json, &json!({ "id": id }), &id)
    }

    fn put_lines(self) -> Result<()> {
        let ((client, _), name) = (self.target.connect()?, bytes(self.name));
        let reader: Box<dyn Read> = match self.encoding {
            Some(encoding) => Box::new(import::decode(io::stdin(), encoding)?),
            None => Box::new(io::stdin()),
        };
        let (mut input, mut added) = (BufReader::with_capacity(BUFFER_BYTES, reader), 0);
        loop {
            let partial = move |error: Error| error.with("jobs_added_before", added);
            let (values, is_last) =
                batch(&mut input).map_err(import::read_error).map_err(partial)?;
            if added == 0
                && self.encoding.is_none()
                && let Some((encoding, _)) = values.first().and_then(|it| Encoding::for_bom(it))
            {
                report::warn(&format!(
                    "stdin begins with a byte order mark, and its bytes are added unchanged; use --encoding {} to read it as text",
                    encoding.name().to_lowercase()
                ));
            }
            let ids = client.enqueue_many(name.clone(), values, self.delay, CallOptions::default());
            let ids = ids.wait().map_err(partial)?;
            added += ids.len();
            let line = |id| if self.json { json!({ "id": id }).to_string() } else { id };
            // The remaining jobs are added even if stdout is closed.
            Sink::Stdout
                .write(String::from_iter(ids.into_iter().map(|id| line(id) + "\n")).as_bytes())?;
            if is_last {
                return Ok(());
            }
        }
    }
}

/// The next values, and whether the input has ended. It waits only for the first line, so a slow producer's jobs start at once.
fn batch(input: &mut BufReader<impl Read>) -> io::Result<(Vec<Bytes>, bool)> {
    let mut values = Vec::new();
    while values.is_empty() || (values.len() < BATCH_JOBS && input.buffer().contains(&b'\n')) {
        let mut line = Vec::new();
        // A line that is cut here is too large for a job, so its batch is refused.
        if input.take(limits::VALUE_BYTES as u64 + 2).read_until(b'\n', &mut line)? == 0 {
            return Ok((values, true));
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        if !line.is_empty() {
            values.push(line.into());
        }
    }
    Ok((values, false))
}
