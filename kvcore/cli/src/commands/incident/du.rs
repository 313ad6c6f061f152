//! `distkv du`: keys and bytes by sub-prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{Amount, Result};
use serde_json::json;

use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::args::rows::Rows;
use crate::codec;
use crate::output::{findings, report, table};

#[derive(Args)]
pub struct Du {
    /// Only keys with this prefix [default: all keys]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// The character that ends a sub-prefix
    #[arg(long, value_name = "CHAR", default_value = "/", value_parser = parse_separator)]
    separator: u8,
    #[command(flatten)]
    rows: Rows,
    /// Print a JSON object: prefixes (prefix, keys, bytes), other, total, estimated, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

fn parse_separator(text: &str) -> std::result::Result<u8, &'static str> {
    match text.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err("the separator must be one ASCII character"),
    }
}

impl Du {
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        let (client, options) = self.target.connect()?;
        let prefix = self.prefix.unwrap_or_default().into_vec();
        let usage =
            client.usage(prefix.clone().into(), self.separator, self.rows.limit, options).wait()?;
        let about = if usage.estimated { "~" } else { "" };
        let row = |amount: Amount, name| {
            [
                format!("{about}{}", table::bytes(amount.bytes)),
                format!("{about}{}", amount.keys),
                name,
            ]
        };
        let named = usage.prefixes.iter().map(|used| match used.prefix == prefix {
            true => row(used.amount, "(no further separator)".into()),
            false => row(used.amount, findings::key(&used.prefix)),
        });
        let other = (usage.other.keys > 0).then(|| row(usage.other, "(other)".into()));
        let text = table::table(
            ["SIZE", "KEYS", "PREFIX"],
            named.chain(other).chain([row(usage.total, "(total)".into())]),
        );
        let prefixes = usage
            .prefixes
            .iter()
            .map(|used| codec::with_bytes(json!(used.amount), "prefix", &used.prefix));
        let object = json!({ "prefixes": Vec::from_iter(prefixes), "other": usage.other, "total": usage.total, "estimated": usage.estimated });
        let code = findings::print(self.json, &usage.coverage, object, &text)?;
        if usage.estimated && !self.json {
            report::eprint_line(
                "These figures are estimates. A longer prefix with fewer keys gives exact ones.",
            );
        }
        Ok(code)
    }
}
