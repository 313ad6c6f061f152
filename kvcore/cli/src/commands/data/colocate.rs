//! `distkv colocate` and `colocations`: declare and list the rules for key groups.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::Result;
use serde_json::{Value, json};

use super::kv::bytes;
use crate::args::endpoints::Target;
use crate::codec;
use crate::output::report;

#[derive(Args)]
pub struct Colocate {
    /// The prefix of the keys, such as user/
    prefix: OsString,
    /// How many segments after the prefix name a group, up to 16; with 0 the whole prefix is one group
    #[arg(long, value_name = "N")]
    segments: u32,
    /// Print a JSON object: prefix (prefix_base64 if it is not UTF-8), segments
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Colocate {
    pub fn run(self) -> Result<ExitCode> {
        let prefix = bytes(self.prefix);
        let (client, options) = self.target.connect()?;
        client.colocate(prefix.clone(), self.segments, options).wait()?;
        report::print_json_or(self.json, &object(&prefix, self.segments), "declared\n")
    }
}

#[derive(Args)]
pub struct Colocations {
    /// Print a JSON array of objects: prefix (prefix_base64 if it is not UTF-8), segments
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Colocations {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let rules = client.colocations(options).wait()?;
        let mut text = Vec::new();
        if self.json {
            let objects = rules.iter().map(|rule| object(&rule.prefix, rule.segments));
            text = report::json(&Vec::from_iter(objects))?.into_bytes();
        } else {
            for rule in rules {
                codec::escape(&rule.prefix, &mut text);
                text.extend(format!("\t{}\n", rule.segments).bytes());
            }
        }
        report::print(&text)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn object(prefix: &[u8], segments: u32) -> Value {
    codec::with_bytes(json!({ "segments": segments }), "prefix", prefix)
}
