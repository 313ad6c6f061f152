//! The parsers of `load` and the writer of `dump` without a cluster, for tests and fuzz targets. Not a stable interface.

use std::io::Read;
use std::path::Path;

use clap::Parser;
use kvcore::api::{Error, Kind, Pair, Result};

pub use crate::codec::{Format, Record};
use crate::import::{self, Options, Receiver};

/// The results of parsing an input up to its end or first error.
#[derive(Debug, Default, PartialEq)]
pub struct Parsed {
    pub records: Vec<Record>,
    /// Where each record ends.
    pub offsets: Vec<u64>,
    pub warnings: Vec<String>,
}

impl Receiver for Parsed {
    fn record(&mut self, record: Record, offset: u64) -> Result<()> {
        self.records.push(record);
        self.offsets.push(offset);
        Ok(())
    }

    fn warning(&mut self, message: String) {
        self.warnings.push(message);
    }
}

#[derive(Parser)]
struct Flags {
    #[arg(default_value = "-")]
    name: String,
    #[command(flatten)]
    options: Options,
}

/// Parses an input with these flags of `load`, which may include a file name. Also returns the format or the error.
pub fn load(flags: &[&str], input: impl Read) -> (Parsed, Result<&'static str>) {
    let mut parsed = Parsed::default();
    let format = Flags::try_parse_from([&["load"], flags].concat())
        .map_err(|error| Error::new(Kind::InvalidArgument, error.to_string()))
        .and_then(|flags| import::read(input, Path::new(&flags.name), &flags.options, &mut parsed))
        .map(|detected| detected.format);
    (parsed, format)
}

/// The file that `dump` writes for these records.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn dump(format: Format, records: &[Record]) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    for Record { key, value, ttl } in records.iter().cloned() {
        format.write_with_ttl(&Pair { key, value, revision: 1 }, ttl, &mut text)?;
    }
    Ok(text)
}
