//! `distkv ttl`: reads, renews or removes the TTL of a key.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use kvcore::api::Result;
use serde_json::json;

use super::kv::bytes;
use crate::args::endpoints::Target;
use crate::args::ttl;
use crate::output::report;

#[derive(Args)]
pub struct Ttl {
    key: OsString,
    /// Delete the key this long from now, such as 30 or 2h
    #[arg(long, value_name = "DURATION", value_parser = ttl::parse, allow_hyphen_values = true)]
    set: Option<Duration>,
    /// Remove the TTL, so that the key never expires
    #[arg(long, conflicts_with = "set")]
    clear: bool,
    /// Print a JSON object: ttl (seconds or null), and without --set or --clear also leased and revision
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Ttl {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let key = bytes(self.key);
        let found = if self.set.is_some() || self.clear {
            let exists = client.set_ttl(key, self.set, options).wait()?;
            exists.then(|| (self.set, json!({ "ttl": self.set.map(seconds) })))
        } else {
            client.ttl(key, options).wait()?.map(|ttl| {
                let left = ttl.remaining.map(seconds);
                (
                    ttl.remaining,
                    json!({ "ttl": left, "leased": ttl.leased, "revision": ttl.revision }),
                )
            })
        };
        let text = match found {
            Some((_, object)) if self.json => report::json(&object)?,
            Some((Some(remaining), _)) => format!("{}\n", seconds(remaining)),
            Some((None, _)) => "never\n".into(),
            None => {
                report::eprint_line("absent");
                return Ok(ExitCode::FAILURE);
            }
        };
        report::print_result(&text)
    }
}

/// Seconds with at most three decimal places.
pub fn seconds(time: Duration) -> f64 {
    time.as_nanos().div_ceil(1_000_000) as f64 / 1000.0
}
